//! Functions that run a leader's work on the calling thread, in one term after another.

use std::ffi::c_void;
use std::sync::Arc;

use pinfold_glue::{self as glue, Op, Value};

use crate::argconv::{CElectionOptions, CText, SizeLimit};
use crate::dispatch::{Client, flush_batches, query_client, timeout};
use crate::failure::{Failure, TIMEOUT, WOULD_DEADLOCK, guard, guard_or};
use crate::kinds::{pinfold_client_t, pinfold_lead_fn, pinfold_status_t, pinfold_term_t};
use crate::registry;
use crate::run_stop::Stop;
use crate::term::{Ending, Term, op};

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
/// `renew_session`. `PINFOLD_ERR_CLOSED` if the client is closed. `PINFOLD_ERR_NO_AUTH`.
/// `PINFOLD_ERR_INVALID_ARGUMENT` if `lead` is NULL, an option is invalid, or another layout or
/// recipe is using `path`. `PINFOLD_ERR_INVALID_CALLBACK` if `lead` throws.
/// `PINFOLD_ERR_WOULD_DEADLOCK` in a callback of `client`.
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

        client.election_stops.during_run(&path, options.stop_on_signals != 0, |stop| {
            let watched = Arc::downgrade(stop);
            let is_due = move || watched.upgrade().is_some_and(|stop| stop.is_due());
            glue.stop_election_when(terms, is_due);
            let outcome =
                lead_terms(glue, handle, &path, terms, stop, |term| lead(user_data, term));
            // This fails only if the client is closed, which also resigns.
            let _ = op("election_end_terms", terms).and_then(|end| glue.call(end, None));
            outcome
        })
    })
}

/// Calls `lead` in each term of the handle `terms`, until the run ends. The caller then resigns.
fn lead_terms(
    glue: &glue::Client,
    client: *mut pinfold_client_t,
    path: &str,
    terms: u64,
    stop: &Stop,
    lead: impl Fn(&pinfold_term_t) -> pinfold_status_t,
) -> Result<(), Failure> {
    while !stop.is_due()
        && let Value::Record(hold) = glue.call(op("election_next_term", terms)?, None)?
        && !stop.is_due()
    {
        let term = Term::of(&hold);
        let called = term.call(glue, client, "the leader's work", &lead);
        let ending = called.inspect_err(|failure| log_failure(glue, path, failure))?;
        if ending == Ending::Returned && glue.holds(term.recipe) {
            break;
        }
    }
    Ok(())
}

/// Logs that `failure` of the leader's work ends the run of the election at `path`.
fn log_failure(glue: &glue::Client, path: &str, failure: &Failure) {
    let log = Op::recipe("election_log_failure", vec![path.into(), failure.text().as_str().into()]);
    // This fails only if the client is closed, which has then caused the failure.
    let _ = log.and_then(|log| glue.call(log, None));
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
        client.election_stops.request(path.required("path")?);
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

/// Blocks until `term` is lost or revoked or its run is stopped, and returns 1. Returns 0 if
/// `timeout_ms` elapses first. A negative timeout means no limit. Use this instead of a sleep
/// between steps.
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
