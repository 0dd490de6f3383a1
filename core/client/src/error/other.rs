//! Errors of the application, and the search for an error of Pinfold inside them.

use std::cell::{Cell, RefCell};
use std::error::Error as StdError;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use super::{Error, ErrorKind, Outcome};

thread_local! {
    /// Whether [`find_own`] is running on this thread.
    static IS_SEARCHING: Cell<bool> = const { Cell::new(false) };
    /// The first [`Error`] that has been displayed during the search.
    static FOUND: RefCell<Option<Error>> = const { RefCell::new(None) };
}

/// An error of the application. It only equals its own clones, and keeps [`Error`] unwind safe.
#[derive(Clone)]
pub(super) struct Source(Arc<AssertUnwindSafe<Box<dyn StdError + Send + Sync>>>);

impl Source {
    pub(super) fn get(&self) -> &(dyn StdError + 'static) {
        &*self.0.0
    }
}

impl PartialEq for Source {
    fn eq(&self, other: &Source) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Source {}

impl Error {
    /// Wraps an error of the application, so that the work of an election or a partitioner can
    /// return it. That error supplies the message, and becomes the [source](StdError::source).
    ///
    /// If it contains an error of Pinfold, the result has that error's kind, path and outcome, so
    /// an outage still only ends the term. Otherwise, its name is `APPLICATION_ERROR`, and its code
    /// is -1014.
    ///
    /// ```
    /// use pinfold_client::{Error, ErrorCode};
    ///
    /// let own = Error::other("seven".parse::<u32>().unwrap_err());
    /// assert_eq!(own.name(), "APPLICATION_ERROR");
    ///
    /// let outage = std::io::Error::other(Error::protocol(ErrorCode::ConnectionLoss));
    /// assert!(Error::other(outage).is(ErrorCode::ConnectionLoss));
    /// ```
    pub fn other(error: impl Into<Box<dyn StdError + Send + Sync>>) -> Error {
        let error = match error.into().downcast::<Error>() {
            Ok(own) => return *own,
            Err(error) => error,
        };

        let message = error.to_string();
        let wrapped = match find_own(&*error) {
            // A transparent wrapper would repeat the name and the path.
            Some(own) if own.to_string() == message => own,
            Some(own) => Error { message, ..own },
            None => {
                Error::new(ErrorKind::ApplicationError, message).with_outcome(Outcome::MaybeApplied)
            }
        };
        Error { source: Some(Source(Arc::new(AssertUnwindSafe(error)))), ..wrapped }
    }
}

/// Returns the first [`Error`] in the chain of `error`.
///
/// A downcast would miss most of them. A boxed `anyhow::Error`, `#[error(transparent)]` and
/// `io::Error::other` all leave the error that they wrap out of the chain, but they do display it.
/// Its text would not tell us its outcome, so we display each link and let the error report itself.
fn find_own(error: &(dyn StdError + 'static)) -> Option<Error> {
    std::iter::successors(Some(error), |&error| error.source()).find_map(|link| {
        FOUND.take();
        IS_SEARCHING.set(true);
        drop(link.to_string());
        IS_SEARCHING.set(false);
        FOUND.take()
    })
}

/// Reports to a running [`find_own`] that `error` is being displayed.
pub(super) fn record_display(error: &Error) {
    if IS_SEARCHING.replace(false) {
        FOUND.set(Some(error.clone()));
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::num::ParseIntError;
    use std::panic::{RefUnwindSafe, UnwindSafe};

    use anyhow::anyhow;

    use super::*;
    use crate::ErrorCode::ConnectionLoss;

    #[derive(Debug, thiserror::Error)]
    enum Wrapper {
        #[error(transparent)]
        Transparent(Error),
        #[error("cannot store the checkpoint")]
        WithSource(#[source] Error),
        #[error("cannot store the checkpoint: {0}")]
        Quoted(Error),
    }

    fn outage() -> Error {
        Error::protocol(ConnectionLoss).with_path("/a").with_outcome(Outcome::MaybeApplied)
    }

    #[test]
    fn outage_is_found_in_every_wrapper() {
        let wrappers: [Box<dyn StdError + Send + Sync>; 7] = [
            outage().into(),
            anyhow!(outage()).into(),
            anyhow!(outage()).context("inner").context("outer").into(),
            io::Error::other(outage()).into(),
            Wrapper::Transparent(outage()).into(),
            Wrapper::WithSource(outage()).into(),
            Wrapper::Quoted(outage()).into(),
        ];
        for error in wrappers.map(Error::other) {
            assert!(error.is(ConnectionLoss), "{error:?}");
            assert_eq!((error.path(), error.outcome()), (Some("/a"), Outcome::MaybeApplied));
        }
    }

    #[test]
    fn transparent_wrapper_keeps_the_text() {
        let wrapped = Error::other(Wrapper::Transparent(outage()));
        assert_eq!(wrapped.to_string(), outage().to_string());
    }

    #[test]
    fn own_error_of_the_application_is_the_source() {
        fn assert_traits(_: &(impl Send + Sync + UnwindSafe + RefUnwindSafe)) {}

        let cause = "seven".parse::<u32>().unwrap_err();
        let error = Error::other(cause.clone());
        assert_eq!(error.to_string(), format!("APPLICATION_ERROR: {cause}"));
        assert_eq!(error.code(), -1014);
        assert!(error.source().unwrap().is::<ParseIntError>());
        assert_eq!(error.clone(), error);
        assert_traits(&error);
    }

    #[test]
    fn text_of_an_outage_is_not_an_outage() {
        assert_eq!(Error::other(outage().to_string()).name(), "APPLICATION_ERROR");
    }
}
