//! Finds the worker of an App that provides an ability, even if it has yet to start.

use futures::FutureExt;
use pinfold_client::{Error, ErrorCode};
use tokio::sync::watch;

use super::App;
use crate::jobs::app::host::provider::{Provider, stopped_worker_error};
use crate::jobs::worker::provisions::check_ability;
use crate::lock::hold::Hold;
use crate::lock::provided_hold::ProvidedHold;

/// The workers of one App in this process.
#[derive(Default)]
pub(super) struct Workers(watch::Sender<State>);

#[derive(Default)]
struct State {
    /// The number of workers that are starting or running.
    active: usize,
    /// The workers that have registered, oldest first.
    providers: Vec<Provider>,
    /// How the latest worker has ended, if any has.
    outcome: Option<Result<(), Error>>,
}

/// One call that runs a worker. The worker counts as stopped once this is dropped.
pub(super) struct ActiveWorker<'a> {
    workers: &'a Workers,
    outcome: Result<(), Error>,
}

impl Workers {
    pub(super) fn begin(&self) -> ActiveWorker<'_> {
        self.0.send_modify(|state| state.active += 1);
        ActiveWorker { workers: self, outcome: Ok(()) }
    }

    pub(super) fn add(&self, provider: Provider) {
        self.0.send_modify(|state| state.providers.push(provider));
    }

    /// Waits until a worker has registered, or until all have ended.
    async fn provider(&self, ability: &str) -> Result<Provider, Error> {
        let is_decided = |state: &State| {
            !state.providers.is_empty() || (state.active == 0 && state.outcome.is_some())
        };
        let mut states = self.0.subscribe();
        let state = states.wait_for(is_decided).await.map_err(|_| stopped_worker_error(ability))?;
        match (state.providers.first(), &state.outcome) {
            (Some(provider), _) => Ok(provider.clone()),
            (None, Some(Err(error))) => Err(error.clone()),
            (None, _) => Err(stopped_worker_error(ability)),
        }
    }
}

impl ActiveWorker<'_> {
    pub(super) fn end(mut self, outcome: &Result<(), Error>) {
        self.outcome.clone_from(outcome);
    }
}

impl Drop for ActiveWorker<'_> {
    fn drop(&mut self) {
        self.workers.0.send_modify(|state| {
            state.active -= 1;
            state.providers.retain(|provider| !provider.has_ended());
            state.outcome = Some(self.outcome.clone());
        });
    }
}

impl App {
    /// Lets the App's worker take the jobs that [need](crate::TaskOptions::needs) `ability`, for as
    /// long as `hold` lasts. Returns once the hold has ended and every handler that needs the
    /// ability has returned. The call may precede [`App::work`].
    ///
    /// No handler starts after the hold has ended. If a `run` ends the hold for a move or a stop,
    /// running handlers have the [grace period](super::AppBuilder::grace) to finish, and can still
    /// use [`Hold::write`]. They are then cancelled. If the hold is lost or released, or the future
    /// is dropped, they are cancelled at once.
    ///
    /// The job of a cancelled handler returns to the queue without using an attempt, but a job with
    /// only one attempt fails.
    ///
    /// ```no_run
    /// # use pinfold_recipes::{Partitioner, app::App};
    /// # async fn doc(app: App, member: Partitioner) -> Result<(), pinfold_client::Error> {
    /// member
    ///     .run(|shard, hold| {
    ///         let app = app.clone();
    ///         async move { app.provide(&shard, &hold).await }
    ///     })
    ///     .await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the ability is empty or reserved, if the worker already has
    /// it, or if the worker's abilities would take more than half of [`crate::max_payload`].
    ///
    /// Returns `INVALID_STATE` under `pinfold work --exec`, and if the worker has stopped or stops
    /// more than a second before the hold ends. If the worker fails, returns its error.
    pub async fn provide(&self, ability: &str, hold: &Hold) -> Result<(), Error> {
        self.provide_during(ability, ProvidedHold::of(hold)).boxed().await
    }

    /// Provides an ability like [`App::provide`], during the hold of a binding.
    #[doc(hidden)]
    pub async fn provide_during(&self, ability: &str, hold: ProvidedHold) -> Result<(), Error> {
        check_ability(ability)?;
        if App::is_supervised() {
            let message = format!(
                "cannot provide {ability:?} under pinfold work --exec, whose processes are \
                 interchangeable; start the program directly"
            );
            return Err(Error::new(ErrorCode::InvalidState, message));
        }
        let provider = tokio::select! {
            biased;
            () = hold.wait_for_end() => return Ok(()),
            provider = self.0.workers.provider(ability) => provider?,
        };
        provider.provide(ability, &hold, self.0.grace).await
    }
}
