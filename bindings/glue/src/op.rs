//! The operations that a binding can submit.

use pinfold_client::Request;
use pinfold_client::internal::WatcherId;

use crate::{Argument, Error, RecipeCall};

/// An operation and its arguments. See [`crate::table`] for the available operations and their
/// defaults.
#[derive(Debug, Clone)]
pub enum Op {
    /// A single request, which the session sends in submission order.
    Session(Request),
    /// A read that sets a one-shot watch, with the identity of its callback.
    Watch(Request, WatcherId),
    /// A recipe operation, which may send any number of requests.
    Recipe(RecipeCall),
}

impl From<Request> for Op {
    fn from(request: Request) -> Op {
        Op::Session(request)
    }
}

impl Op {
    /// Creates the recipe operation `name`, with arguments in the order given by the API table. See
    /// [`RecipeCall::new`].
    ///
    /// # Errors
    ///
    /// Returns `INVALID_ARGUMENT` if the operation is unknown or an argument is invalid.
    pub fn recipe(name: &str, arguments: Vec<Argument>) -> Result<Op, Error> {
        RecipeCall::new(name, arguments).map(Op::Recipe)
    }

    /// Makes the operation fail with `TIMEOUT` when its `wait_ms` elapses, instead of returning
    /// null.
    ///
    /// This suits languages in which callers are more likely to check for an error than for null.
    #[must_use]
    pub fn with_late_as_error(mut self) -> Op {
        if let Op::Recipe(call) = &mut self {
            call.invocation.fails_on_timeout = true;
        }
        self
    }

    /// Identifies the callback of a one-shot watch, so that it replaces an equal one on its path.
    /// The binding must then call [`crate::Client::take_replaced_watches`].
    #[must_use]
    pub fn with_watcher(self, watcher: Option<WatcherId>) -> Op {
        match (self, watcher) {
            (Op::Session(request), Some(watcher)) => Op::Watch(request, watcher),
            (op, _) => op,
        }
    }

    /// Returns `true` if the operation is one request, which never waits for other clients.
    pub(crate) fn is_single_request(&self) -> bool {
        match self {
            Op::Session(_) | Op::Watch(..) => true,
            Op::Recipe(call) => call.entry.is_single_request,
        }
    }

    /// Returns `true` if the operation sets a watch.
    pub(crate) fn sets_watch(&self) -> bool {
        match self {
            Op::Session(
                Request::Exists { watch, .. }
                | Request::GetData { watch, .. }
                | Request::GetChildren { watch, .. },
            ) => *watch,
            Op::Session(Request::AddWatch { .. }) | Op::Watch(..) => true,
            _ => false,
        }
    }
}
