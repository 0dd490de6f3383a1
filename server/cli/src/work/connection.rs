//! The supervisor's place in the queue: its session, its master candidate and its worker.

use std::sync::Arc;
use std::time::Duration;

use pinfold_client::{Client, ClientBuilder, Error, ErrorCode, ErrorKind};
use pinfold_recipes::{HostHandle, Master, MasterBuilder, MasterOptions, Schedules, Worker, WorkerOptions};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::arguments::WorkArgs;
use super::client_options;
use super::protocol::AppDefinition;
use crate::commands::{Failure, close};

/// The pause before another try if the session was lost during the start.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long to wait for the servers before the first warning.
const WARNING_DELAY: Duration = Duration::from_secs(2);
/// How long to try to unregister. After that, the end of the session has the same effect.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// A registered worker and its master candidate. Both continue across sessions.
pub(super) struct QueueConnection {
    client: Client,
    worker: Worker,
    pub(super) host: Arc<HostHandle>,
    /// Makes the master resign when it is dropped.
    candidacy: Option<oneshot::Sender<()>>,
    master: JoinHandle<Result<(), Error>>,
}

impl QueueConnection {
    /// Joins the application's queue, and waits for as long as the servers are unreachable. The
    /// worker's capacity is 0 at first. `hosts` overrides the application's connect string.
    pub(super) async fn open(
        arguments: &WorkArgs,
        hosts: Option<&str>,
        app: Box<AppDefinition>,
    ) -> Result<QueueConnection, Failure> {
        let mut options = arguments.session.options()?;
        if let Some(hosts) = hosts.or(app.hosts.as_deref()) {
            hosts.clone_into(&mut options.hosts);
        }
        let options = client_options::combine(options, app.client.clone(), &arguments.given)?;
        if arguments.dev && (options.tls.is_some() || options.sasl.is_some()) {
            return Err(Failure::System(
                "the server of --dev has no TLS or SASL; remove those options from the App, the \
                 environment and the command line, or omit --dev"
                    .to_owned(),
            ));
        }
        let is_other = |own: &str| own.replace("localhost", "127.0.0.1") != options.hosts;
        if arguments.dev && app.hosts.as_deref().is_some_and(is_other) {
            tracing::warn!(
                hosts = app.hosts,
                "the application names other servers, so other programs do not submit to --dev"
            );
        }
        loop {
            let joined = match connect(options.clone()).await {
                Ok(client) => QueueConnection::join(client, arguments, &app).await,
                Err(error) => Err(error),
            };
            match joined {
                Err(error) if is_transient(&error) => sleep(RETRY_DELAY).await,
                joined => return joined.map_err(|error| Failure::AtPath(app.root.clone(), error)),
            }
        }
    }

    async fn join(
        client: Client,
        arguments: &WorkArgs,
        app: &AppDefinition,
    ) -> Result<QueueConnection, Error> {
        let (master, worker) = match register(&client, arguments, app).await {
            Ok(both) => both,
            Err(error) => {
                close(&client).await;
                return Err(error);
            }
        };
        let (candidacy, resigned) = oneshot::channel();
        let master = tokio::spawn(async move {
            tokio::select! {
                _ = resigned => {}
                () = async { while master.next().await.is_some() {} } => {}
            }
            master.stop().await
        });
        let host = Arc::clone(worker.host());
        Ok(QueueConnection { client, worker, host, candidacy: Some(candidacy), master })
    }

    pub(super) fn hosts(&self) -> &str {
        &self.client.options().hosts
    }

    /// Stops the master candidate in the background, so that another one can take over.
    pub(super) fn resign(&mut self) {
        self.candidacy = None;
    }

    /// Returns `true` if the master candidate has stopped on its own, because of an error.
    pub(super) fn has_master_failed(&self) -> bool {
        self.candidacy.is_some() && self.master.is_finished()
    }

    /// Unregisters and closes the session. Returns the error that had stopped the worker or the
    /// master, if any.
    pub(super) async fn leave(self) -> Result<(), Error> {
        let QueueConnection { client, worker, candidacy, master, .. } = self;
        drop(candidacy);
        let stop = async {
            worker.stop().await?;
            master.await.unwrap_or(Ok(()))
        };
        let stopped = timeout(LEAVE_TIMEOUT, stop).await.unwrap_or(Ok(()));
        close(&client).await;
        stopped
    }
}

/// Opens a session, and warns while no server responds.
async fn connect(options: ClientBuilder) -> Result<Client, Error> {
    let client = options.start(None)?;
    if timeout(WARNING_DELAY, client.connected()).await.is_err() {
        let hosts = &client.options().hosts;
        tracing::warn!(hosts, "waiting for a server; use --dev to start a temporary one");
    }
    let mut last_reason = String::new();
    loop {
        match client.connected().await {
            Err(error) if error.kind() == ErrorKind::NotConnected => {
                if last_reason != error.message() {
                    tracing::warn!(%error, "cannot connect; still trying");
                    error.message().clone_into(&mut last_reason);
                }
                sleep(RETRY_DELAY).await;
            }
            connected => return connected.map(|()| client),
        }
    }
}

/// Stores the application's schedules, and starts a master candidate and a worker.
async fn register(
    client: &Client,
    arguments: &WorkArgs,
    app: &AppDefinition,
) -> Result<(Master, Worker), Error> {
    let names: Vec<String> = app.tasks.iter().map(|task| task.name.clone()).collect();
    Schedules::new(client.clone(), &app.root).declare_definitions(&names, &app.schedules).await?;
    // The supervisor has already rejected an invalid selection.
    let selected = arguments.selection.apply(&app.tasks).unwrap_or_default();
    let mut options = WorkerOptions::new(arguments.id.clone().unwrap_or_default(), 0)
        .with_functions(selected.iter().map(|task| task.name.as_str()));
    options.abilities.extend(app.abilities.iter().chain(&arguments.abilities).cloned());
    let worker = Worker::start(client, &app.root, options).await?;
    worker.host().isolate_suspects();
    worker.host().outlast_outages();
    let period = |ms: Option<u64>| ms.filter(|ms| *ms > 0).map(Duration::from_millis);
    let (retention, dead_retention) = (period(app.keep_results_ms), period(app.keep_failed_ms));
    let options = MasterOptions { retention, dead_retention, ..MasterOptions::new(worker.id()) };
    let master = MasterBuilder::from(options).max_results(app.max_results.unwrap_or(0));
    let master = master.start(client, &app.root).await?;
    master.mute_task_events(true);
    Ok((master, worker))
}

fn is_transient(error: &Error) -> bool {
    error.kind() == ErrorKind::NotConnected
        || error.is(ErrorCode::SessionExpired)
        || error.is(ErrorCode::ConnectionLoss)
}
