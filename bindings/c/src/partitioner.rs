//! Functions that run the work for each item of a partitioner on a thread of its own.

use std::ffi::{CStr, c_void};
use std::ptr::without_provenance_mut;
use std::sync::{Arc, OnceLock};
use std::thread::{self, Scope, ScopedJoinHandle};

use pinfold_glue::app::STOP_CHECK_INTERVAL;
use pinfold_glue::{self as glue, Field, Op, Record, Value};

use crate::argconv::{CMemberOptions, CText, CTexts, SizeLimit, UserData};
use crate::dispatch::{Client, flush_batches};
use crate::failure::{Failure, SYSTEM_ERROR, WOULD_DEADLOCK, c_string, catch_panic, guard};
use crate::kinds::{pinfold_client_t, pinfold_partition_fn, pinfold_status_t, pinfold_term_t};
use crate::latch::{Latch, Opener};
use crate::registry;
use crate::run_stop::Stop;
use crate::term::{Term, op};

/// Joins the group at `path` as `id`, and calls `work` once for each ownership of one of `items`.
/// Blocks until the run is stopped or fails. `user_data` is the first argument of `work`. `options`
/// may be NULL.
///
/// Each item must be a valid znode name, and all members must pass the same items. If another
/// member has the same ID, the run waits until that member is gone.
///
/// Each call has its own thread, so the calls for different items run concurrently. Two calls for
/// one item never overlap. No call waits for the client's callbacks, so in poll mode they also run
/// while nothing polls. `work` must check `pinfold_client_holds` before each step, and return once
/// that is 0. What follows depends on why it returns:
///
/// - The item was assigned to another member: `pinfold_hold_write` still stores the last step, and
///   the item is released when `work` has returned.
/// - The item was lost: the term never writes again.
/// - `work` returns `PINFOLD_OK` earlier, or the status of a lost connection or of a request that
///   has timed out: the item is released and claimed again, after a backoff if the ownership has
///   lasted less than a second.
/// - The run was stopped: this call waits for all work, leaves the group and returns `PINFOLD_OK`.
/// - `work` returns any other status: the run stops in the same way, and returns the first such
///   status. `pinfold_last_message` then names the item.
///
/// Errors: `PINFOLD_ERR_SESSION_EXPIRED` if the session expires and the client does not have
/// `renew_session`. `PINFOLD_ERR_CLOSED` if the client is closed.
/// `PINFOLD_ERR_CLAIM_LOST` if another client deletes the member's znode.
/// `PINFOLD_ERR_NO_AUTH`. `PINFOLD_ERR_INVALID_ARGUMENT` if `work` is NULL, or the ID, an item or
/// an option is invalid. `PINFOLD_ERR_INVALID_CALLBACK` if `work` throws.
/// `PINFOLD_ERR_SYSTEM_ERROR` if a thread cannot be started. `PINFOLD_ERR_WOULD_DEADLOCK` in a
/// callback of `client`. In every case, all calls of `work` have returned.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_partitioner_run(
    client: *mut pinfold_client_t,
    path: CText,
    id: CText,
    items: CTexts,
    item_count: usize,
    work: pinfold_partition_fn,
    user_data: *mut c_void,
    options: CMemberOptions,
) -> pinfold_status_t {
    guard(|| {
        let handle = client.addr();
        let client = registry::get::<Client>(client)?;
        let path = path.required("path")?;
        let work = work.ok_or_else(|| Failure::argument("work is NULL".into()))?;
        let (options, data) = options.read(SizeLimit::recipe(client.glue.max_request_bytes()))?;
        let for_run = true;
        let arguments = vec![
            path.as_str().into(),
            id.required("id")?.into(),
            items.copied(item_count, "items")?.into(),
            options.capacity.max(1).into(),
            (options.even != 0).into(),
            for_run.into(),
            data.into(),
        ];
        let joining = Op::recipe("partitioner_join", arguments)?;
        if client.is_in_callback() {
            let text = "cannot run a partitioner from a callback of the same client";
            return Err(Failure::new(WOULD_DEADLOCK, text));
        }
        flush_batches();

        let user_data = UserData::new(user_data, None);
        let work = |item: &CStr, term: &_| work(user_data.pointer(), item.as_ptr(), term);
        client.partitioner_stops.during_run(&path, options.stop_on_signals != 0, |stop| {
            let glue = &client.glue;
            let Some(member) = join(glue, joining, stop)? else { return Ok(()) };
            Run { glue, handle, member, stop, work: &work, failure: OnceLock::new() }.complete()
        })
    })
}

/// Asks this client's `pinfold_partitioner_run` for `path` to stop, and returns immediately. If it
/// is not running, its next call returns at once. Any thread may call this function, but a signal
/// handler must not.
///
/// A stop looks like a revocation to the work of all items, and also ends a run that still waits to
/// join. `pinfold_hold_write` works until 5 seconds after its next call, so a step can finish.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_partitioner_stop(
    client: *mut pinfold_client_t,
    path: CText,
) -> pinfold_status_t {
    guard(|| {
        let client = registry::get::<Client>(client)?;
        client.partitioner_stops.request(path.required("path")?);
        Ok(())
    })
}

/// Runs `op`, and calls `check` regularly until it has completed.
fn call_checking(
    glue: &glue::Client,
    ticket: u64,
    op: Op,
    mut check: impl FnMut(),
) -> Result<Value, glue::Error> {
    let call = glue.begin(ticket, op)?;
    loop {
        check();
        if let Some(result) = call.wait(Some(STOP_CHECK_INTERVAL)) {
            return result;
        }
    }
}

/// Joins the group and returns the member's handle, or `None` if a stop comes first.
fn join(glue: &glue::Client, joining: Op, stop: &Stop) -> Result<Option<u64>, Failure> {
    if stop.is_due() {
        return Ok(None);
    }
    let member = glue.reserve();
    let mut is_cancelled = false;
    let joined = call_checking(glue, member, joining, || {
        is_cancelled |= stop.is_due() && glue.cancel(member);
    });
    match joined {
        Ok(_) => Ok(Some(member)),
        Err(_) if is_cancelled => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The run of a member that has joined its group.
struct Run<'a> {
    glue: &'a glue::Client,
    /// The client's handle, for the terms.
    handle: usize,
    member: u64,
    stop: &'a Stop,
    work: &'a (dyn Fn(&CStr, &pinfold_term_t) -> pinfold_status_t + Sync),
    /// The first failure.
    failure: OnceLock<Failure>,
}

impl Run<'_> {
    /// Calls the work until the run stops, waits for it, and leaves the group.
    fn complete(self) -> Result<(), Failure> {
        thread::scope(|scope| self.run_threads(scope));

        let ticket = self.glue.reserve();
        let leaving = op("partitioner_end_run", self.member)?;
        let left = call_checking(self.glue, ticket, leaving, || _ = self.stop.is_due());
        match (self.failure.into_inner(), left) {
            (Some(failure), _) => Err(failure),
            (None, Err(error)) if !self.stop.is_due() => Err(error.into()),
            (None, _) => Ok(()),
        }
    }

    /// Starts a thread for each ownership until the run stops, and waits for all of them.
    fn run_threads<'scope>(&'scope self, scope: &'scope Scope<'scope, '_>) {
        let (all_ended, running) = Latch::new();
        let running = Arc::new(running);
        let mut threads = Vec::new();

        let started = catch_panic(|| {
            self.glue.call(op("partitioner_run", self.member)?, None)?;
            while let Some(hold) = self.next_item(&mut threads)? {
                threads.extend(self.spawn(scope, &hold, running.clone()));
            }
            Ok(())
        });
        if let Err(failure) = started {
            self.failure.get_or_init(|| failure);
        }
        self.dismiss_all();

        // Keep checking, so that a later signal can end work that is stuck.
        drop(running);
        while !all_ended.wait(STOP_CHECK_INTERVAL) {
            self.stop.is_due();
        }
        threads.into_iter().for_each(join_thread);
    }

    /// Starts the thread of one ownership, which drops `running` when it has finished. The run
    /// fails if the thread cannot be started.
    fn spawn<'scope>(
        &'scope self,
        scope: &'scope Scope<'scope, '_>,
        hold: &Record,
        running: Arc<Opener>,
    ) -> Option<ScopedJoinHandle<'scope, ()>> {
        let Some(Field::Text(item)) = hold.get("item") else {
            unreachable!("an ownership has an item")
        };
        let term = Term::of(hold);
        let recipe = term.recipe;
        let owned_item = item.clone();
        let call = move || {
            let outcome = catch_panic(|| self.call(&owned_item, &term));
            self.end_item(recipe, &owned_item, outcome);
            drop(running);
        };

        // The thread inherits the caller's signal mask, as do the processes that the work starts.
        let builder = thread::Builder::new().name("pinfold-item".into());
        let spawned = builder.stack_size(glue::runtime::stack_size()).spawn_scoped(scope, call);
        if let Err(error) = &spawned {
            let failure = Failure::new(SYSTEM_ERROR, &format!("cannot spawn a thread: {error}"));
            self.end_item(recipe, item, Err(failure));
        }
        spawned.ok()
    }

    /// Waits for the next ownership, or returns `None` once the run has stopped. Meanwhile, this
    /// joins the `threads` that have finished.
    fn next_item(
        &self,
        threads: &mut Vec<ScopedJoinHandle<'_, ()>>,
    ) -> Result<Option<Record>, Failure> {
        let next = op("partitioner_next_item", self.member)?;
        let next = call_checking(self.glue, self.glue.reserve(), next, || {
            if self.stop.is_due() {
                self.dismiss_all();
            }
            threads.extract_if(.., |thread| thread.is_finished()).for_each(join_thread);
        })?;
        Ok(match next {
            Value::Record(hold) => Some(hold),
            _ => None,
        })
    }

    /// Tells the work of all items to stop.
    fn dismiss_all(&self) {
        // This fails only if the client is closed, which also ends all holds.
        let _ = op("partitioner_stop", self.member).and_then(|stop| self.glue.call(stop, None));
    }

    /// Calls the work for one ownership, unless it has ended while its thread was starting.
    fn call(&self, item: &str, term: &Term) -> Result<(), Failure> {
        if self.stop.is_due() || self.failure.get().is_some() || !self.glue.holds(term.recipe) {
            return Ok(());
        }
        let item = c_string(item);
        let client = without_provenance_mut(self.handle);
        term.call(self.glue, client, "it", |term| (self.work)(&item, term)).map(drop)
    }

    /// Ends the ownership with the handle `hold`. A failure stops the run.
    fn end_item(&self, hold: u64, item: &str, outcome: Result<(), Failure>) {
        let error = outcome.as_ref().err().map(Failure::text).unwrap_or_default();
        if let Err(failure) = outcome {
            // Do not reword this message up to the colon and its space. `first_error` in
            // pinfold.hpp finds the item by that prefix, and programs keep their compiled copy of
            // that header when the shared library is upgraded.
            let message = format!("the work for the item \"{item}\" failed: {}", failure.text());
            self.failure.get_or_init(|| Failure { message: c_string(&message), ..failure });
        }

        // This fails only if the client is closed, which also releases the item.
        let arguments = vec![self.member.into(), hold.into(), error.as_str().into()];
        let end = Op::recipe("partitioner_end_item", arguments);
        let _ = end.and_then(|end| self.glue.call(end, None));
    }
}

/// Waits until `thread` has exited. Unlike the end of its scope, this also waits for the
/// destructors of the application's thread-locals.
fn join_thread(thread: ScopedJoinHandle<'_, ()>) {
    // A panic during the work has already become the run's failure.
    let _ = thread.join();
}
