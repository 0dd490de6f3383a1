//! Runs a server as a task in a simulation instead of on its own threads.

use std::future::poll_fn;
use std::pin::{Pin, pin};

use pinfold_replication::NodeId;
use pinfold_state::StateMachine;
use pinfold_storage::Claim;
use tokio::sync::watch;

use crate::bootstrap::{Bootstrap, Recovered};
use crate::config::Config;
use crate::environment::Environment;
use crate::error::ServerError;
use crate::message::Message;
use crate::peers;

/// The size in bytes of the hello that a server sends to a peer before the first frame.
pub const HELLO_BYTES: usize = peers::HELLO_BYTES;

/// A boxed future. Boxing makes the server's code compile in this crate rather than in the
/// caller's.
pub type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Runs a server until `stop` completes or the server fails.
///
/// The current runtime must be single-threaded. Tasks that the server spawns keep running until the
/// runtime is dropped. The pipeline stands still while `may_run` is `false`, as if it were waiting
/// for the disk.
pub fn serve(
    config: Config,
    environment: Environment,
    stop: Boxed<()>,
    may_run: watch::Receiver<bool>,
) -> Boxed<Result<(), ServerError>> {
    Box::pin(run(config, environment, stop, may_run))
}

/// Initializes a data directory like [`adopt`](crate::log_store::adopt), in `environment`.
///
/// # Errors
///
/// Returns an error if the directory is already initialized or if I/O fails.
pub fn adopt(
    environment: &Environment,
    claim: Claim,
    id: NodeId,
    state: &StateMachine,
) -> Result<(), ServerError> {
    crate::log_store::adopt_in(environment, claim, id, state)
}

async fn run(
    config: Config,
    environment: Environment,
    stop: Boxed<()>,
    mut may_run: watch::Receiver<bool>,
) -> Result<(), ServerError> {
    let bootstrap = Bootstrap::begin(config, environment.clone())?;
    let sender = bootstrap.shared.pipeline();
    tokio::spawn(async move {
        stop.await;
        let _ = sender.send(Message::Stop);
    });
    let Recovered { mut pipeline, directory, .. } = bootstrap.start().await?;
    let ended = {
        let mut run = pin!(pipeline.run());
        let mut running = poll_fn(|context| {
            environment.observer().inspect(|world| world.pipeline_runs(true));
            let polled = run.as_mut().poll(context);
            environment.observer().inspect(|world| world.pipeline_runs(false));
            polled
        });
        loop {
            let is_running = *may_run.borrow_and_update();
            tokio::select! {
                biased;
                Ok(()) = may_run.changed() => {}
                ended = &mut running, if is_running => break ended,
            }
        }
    };
    pipeline.finish();
    drop(directory);
    ended
}
