//! Functions that run a leader's work on the calling thread, in one term after another.

use crate::argconv::{CElectionOptions, CText, SizeLimit};
use crate::dispatch::{Client, flush_batches, query_client, timeout};
use crate::exceptions;
use crate::failure::{
    Failure, OK, TIMEOUT, WOULD_DEADLOCK, c_string, guard, guard_or, take_last_error,
};
use crate::kinds::{pinfold_client_t, pinfold_lead_fn, pinfold_status_t, pinfold_term_t};
use crate::registry;
use pinfold_glue::{self as glue, Field, Op, StopSignals, Value};
use pinfold_system::internal::lock;
use std::ffi::c_void;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// How long further signals count as the first. A parent process may forward a signal that the
/// whole process group has received.
const SIGNAL_WINDOW: Duration = Duration::from_secs(1);

/// The number of runs with `stop_on_signals`.
static SIGNAL_RUNS: AtomicUsize = AtomicUsize::new(0);

/// The signals of a run with `stop_on_signals`.
struct Signals {
    catcher: Mutex<Option<StopSignals>>,
    first_seen_at: OnceLock<Instant>,
}

impl Signals {
    fn catch() -> Signals {
        SIGNAL_RUNS.fetch_add(1, Ordering::AcqRel);
        Signals { catcher: Mutex::new(Some(StopSignals::catch())), first_seen_at: OnceLock::new() }
    }

    /// Returns `true` if a signal has arrived. After the window, this restores the previous
    /// actions, so that another signal can end work that is stuck.
    fn poll(&self) -> bool {
        let mut catcher = lock(&self.catcher);
        if catcher.as_ref().is_some_and(StopSignals::has_arrived)
            && self.first_seen_at.get_or_init(Instant::now).elapsed() >= SIGNAL_WINDOW
        {
            *catcher = None;
        }
        self.first_seen_at.get().is_some()
    }

    /// Restores the previous actions. The application's handler may end the process, so it gets the
    /// signal only when the last run has resigned.
    fn finish(&self) {
        *lock(&self.catcher) = None;
        if SIGNAL_RUNS.fetch_sub(1, Ordering::AcqRel) == 1 {
            StopSignals::forward_first();
        }
    }
}

/// The reasons for which a run stops.
struct Stop {
    is_requested: Arc<AtomicBool>,
    signals: Option<Arc<Signals>>,
}

impl Stop {
    fn is_due(&self) -> bool {
        self.signals.as_deref().is_some_and(Signals::poll)
            || self.is_requested.load(Ordering::Relaxed)
    }
}

/// Joins the election at `path`, and calls `lead` on this thread each time that the process is
/// elected. `user_data` is its first argument. `options` may be NULL.
///
/// `lead` must check `pinfold_client_holds` before each step of work, and return once that is 0.
/// What follows depends on why it returns:
///
/// - The term was lost, or `lead` returns the status of a lost connection or of a request that
///   has timed out: the process logs the reason and campaigns again. A write that failed in this
///   way is not repeated, and may have been applied.
/// - The run was stopped: the process resigns, and this call returns `PINFOLD_OK`.
/// - The process still leads: it resigns, and this call returns the status of `lead`.
///
/// Errors: `PINFOLD_ERR_SESSION_EXPIRED` if the session expires and the client does not have
/// `renew_session`. `PINFOLD_ERR_CLOSED` if the client is closed, which resigns without waiting for
/// `lead`. `PINFOLD_ERR_NO_AUTH`. `PINFOLD_ERR_INVALID_ARGUMENT` if `lead` is NULL or an option is
/// invalid. `PINFOLD_ERR_INVALID_CALLBACK` if `lead` throws. `PINFOLD_ERR_WOULD_DEADLOCK` in a
/// callback of `client`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_election_run(
    client: *mut pinfold_client_t,
    path: CText,
    lead: pinfold_lead_fn,
    user_data: *mut c_void,
    options: CElectionOptions,
) -> pinfold_status_t {
    guard(|| {
        let handle = client;
        let client = registry::get::<Client>(client)?;
        let glue = &client.glue;
        let path = path.required("path")?;
        let lead = lead.ok_or_else(|| Failure::argument("lead is NULL".into()))?;
        let (options, data) = options.read(SizeLimit::recipe(glue.max_request_bytes()))?;
        let priority = match (options.has_priority, options.priority) {
            (0, 0) => -1,
            (0, _) => return Err(Failure::argument("options.priority needs has_priority".into())),
            (_, priority) => i64::from(priority),
        };
        if client.is_in_callback() {
            let text = "cannot run an election from a callback of the same client";
            return Err(Failure::new(WOULD_DEADLOCK, text));
        }
        flush_batches();
        let terms = glue.reserve();
        let layout = i64::from(options.layout);
        let arguments = vec![path.as_str().into(), data.into(), layout.into(), priority.into()];
        glue.call_as(terms, Op::recipe("election_run", arguments)?, None)?;

        let signals = (options.stop_on_signals != 0).then(|| Arc::new(Signals::catch()));
        let is_requested = lock(&client.election_stops).entry(path.clone()).or_default().clone();
        let stop = Arc::new(Stop { is_requested, signals: signals.clone() });
        let watched = Arc::downgrade(&stop);
        glue.stop_election_when(terms, move || watched.upgrade().is_some_and(|stop| stop.is_due()));
        let outcome = lead_terms(glue, handle, terms, &stop, |term| lead(user_data, term));
        // This fails only if the client is closed, which also resigns.
        let _ = op("election_end_terms", terms).and_then(|end| glue.call(end, None));

        let mut stops = lock(&client.election_stops);
        let is_last_run = Arc::strong_count(&stop.is_requested) == 2;
        if is_last_run {
            stops.remove(&path);
        }
        drop(stop);
        drop(stops);
        if let Some(signals) = signals {
            signals.finish();
        }
        outcome
    })
}

fn op(name: &str, recipe: u64) -> Result<Op, glue::Error> {
    Op::recipe(name, vec![recipe.into()])
}

/// Calls `lead` in each term of the handle `terms`, until the run ends. The caller then resigns.
fn lead_terms(
    glue: &glue::Client,
    client: *mut pinfold_client_t,
    terms: u64,
    stop: &Stop,
    lead: impl Fn(&pinfold_term_t) -> pinfold_status_t,
) -> Result<(), Failure> {
    while !stop.is_due()
        && let Value::Record(hold) = glue.call(op("election_next_term", terms)?, None)?
        && !stop.is_due()
    {
        let [(_, Field::Handle(recipe)), (_, Field::Long(token)), (_, Field::Text(ref path))] =
            *hold.fields()
        else {
            unreachable!("a hold has a handle, a token and a path")
        };
        let size = size_of::<pinfold_term_t>();
        let path = c_string(path);
        let term = pinfold_term_t { size, client, recipe, token, path: path.as_ptr() };
        let _overrun = glue.begin(glue.reserve(), op("election_log_overrun", recipe)?)?;
        let mut status = OK;
        take_last_error();
        exceptions::call_closure(&mut || status = lead(&term))?;
        if status != OK {
            let failure =
                take_last_error().filter(|last| last.code == status).unwrap_or_else(|| {
                    Failure::new(status, &format!("the leader's work returned the status {status}"))
                });
            let path = failure.path.as_ref().and_then(|path| path.to_str().ok());
            // A positive status is the application's own, so no loss has caused it.
            if status > OK || !glue.ends_term(recipe, status, path) {
                return Err(failure);
            }
        } else if glue.holds(recipe) {
            break;
        }
    }
    Ok(())
}

/// Asks this client's `pinfold_election_run` for `path` to stop, and returns immediately. If it is
/// not running, its next call returns at once. Any thread may call this function, but a signal
/// handler must not.
///
/// A stop looks like a loss to the leader's work, but the process resigns only after the work has
/// returned. `pinfold_hold_write` works until 5 seconds after its next call, so a step can finish.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_election_stop(
    client: *mut pinfold_client_t,
    path: CText,
) -> pinfold_status_t {
    guard(|| {
        let client = registry::get::<Client>(client)?;
        let path = path.required("path")?;
        lock(&client.election_stops).entry(path).or_default().store(true, Ordering::Relaxed);
        Ok(())
    })
}

/// Returns 1 while this client holds a term of the election at `path`, and 0 otherwise. Like
/// `pinfold_client_holds`, it contacts no server, so a probe or a request handler can call it.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_election_is_leader(client: *const pinfold_client_t, path: CText) -> i32 {
    let Ok(path) = path.required("path") else { return 0 };
    query_client(client, |client| client.glue.is_leader(&path))
}

/// Blocks until `term` is lost or its run is stopped, and returns 1. Returns 0 if `timeout_ms`
/// elapses first. A negative timeout means no limit. Use this instead of a sleep between steps.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_term_wait_lost(term: Option<&pinfold_term_t>, timeout_ms: i64) -> i32 {
    guard_or(1, || {
        let term = term.ok_or_else(|| Failure::argument("term is NULL".into()))?;
        let glue = &registry::get::<Client>(term.client)?.glue;
        let lost = glue.call(op("election_wait_lost", term.recipe)?, timeout(timeout_ms));
        let is_held = lost.is_err_and(|error| error.code == TIMEOUT) && glue.holds(term.recipe);
        Ok((!is_held).into())
    })
}
