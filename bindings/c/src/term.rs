//! Calls the application's work for one term of an election, or one ownership of an item.

use std::ffi::CString;

use pinfold_glue::{self as glue, Field, Op, Record};

use crate::exceptions;
use crate::failure::{Failure, OK, c_string, take_last_error};
use crate::kinds::{pinfold_client_t, pinfold_status_t, pinfold_term_t};

/// Returns the operation `name`, whose only argument is the handle `recipe`.
pub(crate) fn op(name: &str, recipe: u64) -> Result<Op, glue::Error> {
    Op::recipe(name, vec![recipe.into()])
}

/// The hold under which the work runs.
pub(crate) struct Term {
    pub(crate) recipe: u64,
    token: i64,
    /// The znode that a multi must check.
    path: CString,
}

/// How work has ended without a failure of its run.
#[derive(PartialEq, Eq)]
pub(crate) enum Ending {
    /// The work has returned `PINFOLD_OK`.
    Returned,
    /// A loss, an outage or a stop has made the work fail.
    Interrupted,
}

impl Term {
    /// Reads the result of `election_next_term` or `partitioner_next_item`.
    pub(crate) fn of(hold: &Record) -> Term {
        let path = hold.get("check_path").or(hold.get("path"));
        let (Some(&Field::Handle(recipe)), Some(&Field::Long(token)), Some(Field::Text(path))) =
            (hold.get("recipe"), hold.get("token"), path)
        else {
            unreachable!("a hold has a handle, a token and a path")
        };
        Term { recipe, token, path: c_string(path) }
    }

    /// Calls `work` on this thread, and returns an error if it ends the run. `subject` names the
    /// work in the message for a status that no call of the library has returned.
    pub(crate) fn call(
        &self,
        glue: &glue::Client,
        client: *mut pinfold_client_t,
        subject: &str,
        work: impl Fn(&pinfold_term_t) -> pinfold_status_t,
    ) -> Result<Ending, Failure> {
        let Term { recipe, token, ref path } = *self;
        let size = size_of::<pinfold_term_t>();
        let term = pinfold_term_t { size, client, recipe, token, path: path.as_ptr() };
        let _overrun = glue.begin(glue.reserve(), op("election_log_overrun", recipe)?)?;

        let mut status = OK;
        take_last_error();
        exceptions::call_closure(&mut || status = work(&term))?;
        if status == OK {
            return Ok(Ending::Returned);
        }

        let failure = take_last_error().filter(|last| last.code == status).unwrap_or_else(|| {
            Failure::new(status, &format!("{subject} returned the status {status}"))
        });
        let path = failure.path.as_ref().and_then(|path| path.to_str().ok());
        // A positive status is the application's own, so no loss has caused it.
        if status > OK || !glue.ends_term(recipe, status, path) {
            return Err(failure);
        }
        Ok(Ending::Interrupted)
    }
}
