//! Gives an App's worker an ability for as long as a hold lasts.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use pinfold_client::{Error, ErrorCode};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::jobs::worker::host::HostHandle;
use crate::jobs::worker::host::providing::ProvidedAbility;
use crate::lock::provided_hold::ProvidedHold;

/// How long a hold may outlast the stop of its worker without an error. One signal often stops both
/// the worker and the run, in either order.
const STOP_ALLOWANCE: Duration = Duration::from_secs(1);

/// A handle through which a worker provides abilities. It does not keep the worker running.
#[derive(Clone, Debug)]
pub struct Provider {
    pub(super) host: Arc<HostHandle>,
    /// How the worker has ended. The channel closes without a value if the worker is dropped.
    pub(super) outcome: watch::Receiver<Option<Result<(), Error>>>,
    /// Whether the host still reports the return of a handler after the worker has ended.
    pub(super) awaits_handlers: bool,
}

/// Returns the error for a worker that cannot provide `ability` because it has stopped.
pub fn stopped_worker_error(ability: &str) -> Error {
    let message = format!("cannot provide {ability:?}, because the worker has stopped");
    Error::new(ErrorCode::InvalidState, message)
}

impl Provider {
    /// Implements [`App::provide`](crate::jobs::app::App::provide), with a grace period of `grace`.
    ///
    /// # Errors
    /// Returns the same errors as that method.
    pub async fn provide(
        &self,
        ability: &str,
        hold: &ProvidedHold,
        grace: Duration,
    ) -> Result<(), Error> {
        if self.has_ended() {
            return Err(stopped_worker_error(ability));
        }
        let _writes = hold.extend_writes();
        let mut provided = self.host.add_ability(ability, hold)?;
        let outcome = tokio::select! {
            biased;
            () = hold.wait_for_end() => Ok(()),
            error = self.wait_for_error(ability) => Err(error),
            never = provided.list().then(|()| pending::<Infallible>()) => match never {},
        };

        provided.withdraw();
        tokio::select! {
            biased;
            () = provided.wait_for_handlers() => {}
            _ = self.wait_for_outcome(), if !self.awaits_handlers => {}
            never = cancel_when_due(&provided, hold, grace) => match never {},
        }
        outcome
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.outcome.borrow().is_some() || self.outcome.has_changed().is_err()
    }

    /// Waits until the worker has ended, and returns the error that has ended it, if any.
    async fn wait_for_outcome(&self) -> Result<(), Error> {
        let mut outcome = self.outcome.clone();
        let ended = outcome.wait_for(Option::is_some).await;
        ended.ok().and_then(|outcome| outcome.clone()).unwrap_or(Ok(()))
    }

    /// Waits until the worker's end must end the run of the hold, so that its items move.
    async fn wait_for_error(&self, ability: &str) -> Error {
        if let Err(error) = self.wait_for_outcome().await {
            return error;
        }
        sleep(STOP_ALLOWANCE).await;
        stopped_worker_error(ability)
    }
}

/// Cancels the handlers of a withdrawn ability after `grace`, or as soon as the hold is lost.
async fn cancel_when_due(
    provided: &ProvidedAbility<'_>,
    hold: &ProvidedHold,
    grace: Duration,
) -> Infallible {
    match timeout(grace, hold.wait_for_loss()).await {
        Ok(reason) => provided.report_loss(&reason),
        Err(_) => provided.cancel_handlers(),
    }
    pending().await
}
