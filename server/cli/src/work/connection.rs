//! The supervisor's place in the queue: its session and the worker of its application.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use pinfold_client::settings::text;
use pinfold_client::{Client, ClientBuilder, Error, ErrorKind};
use pinfold_recipes::TaskQueue;
use pinfold_recipes::internal::{AppWorker, HostHandle};
use tokio::time::{sleep, timeout};

use super::arguments::WorkArgs;
use super::client_options;
use super::protocol::AppDefinition;
use crate::commands::{Failure, close};

/// The pause before another try if the session was lost during the start.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long to wait for the servers before the first warning.
const WARNING_DELAY: Duration = Duration::from_secs(2);

/// A registered worker and its client. Both continue across sessions.
pub(super) struct QueueConnection {
    client: Client,
    pub(super) worker: AppWorker,
    pub(super) host: Arc<HostHandle>,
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
        let requested_hosts = options.hosts.clone();
        if let Some(hosts) = hosts.or(app.hosts.as_deref()) {
            hosts.clone_into(&mut options.hosts);
        }
        let mut options = client_options::combine(options, app.client.clone(), &arguments.given)?;
        if arguments.session.has_default_acl() {
            options = options.clone().with_default_acl(options.default_acl.clone());
        }
        if arguments.dev && (options.tls.is_some() || options.sasl.is_some()) {
            return Err(Failure::System(
                "the server of --dev has no TLS or SASL; remove those options from the App, the \
                 environment and the command line, or omit --dev"
                    .to_owned(),
            ));
        }
        // The application also inherits the `PINFOLD_HOSTS` on which the server was told to listen.
        // That can differ from the server's address, for example if its port is 0.
        let is_other = |own: &str| {
            let own = text::hosts(own).unwrap_or_else(|_| own.to_owned());
            own != requested_hosts && own.replace("localhost", "127.0.0.1") != options.hosts
        };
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
                Err(error) if AppWorker::is_transient(&error) => sleep(RETRY_DELAY).await,
                Err(error) => {
                    let blamed = arguments.session.blame_empty_variable(&options, &error);
                    return Err(blamed.unwrap_or_else(|| Failure::AtPath(app.root.clone(), error)));
                }
                Ok(joined) => return Ok(joined),
            }
        }
    }

    async fn join(
        client: Client,
        arguments: &WorkArgs,
        app: &AppDefinition,
    ) -> Result<QueueConnection, Error> {
        match start_worker(&client, arguments, app).await {
            Ok(worker) => {
                let host = Arc::clone(worker.worker().host());
                Ok(QueueConnection { client, worker, host })
            }
            Err(error) => {
                close(&client).await;
                Err(error)
            }
        }
    }

    pub(super) fn queue(&self, root: &str) -> TaskQueue {
        TaskQueue::new(self.client.clone(), root)
    }

    pub(super) fn hosts(&self) -> &str {
        &self.client.options().hosts
    }

    /// Unregisters and closes the session. Returns the error that had stopped the worker or the
    /// master, if any. `meanwhile` runs until the worker has stopped.
    pub(super) async fn leave(
        self,
        meanwhile: impl Future<Output = Infallible>,
    ) -> Result<(), Error> {
        let stopped = tokio::select! {
            biased;
            never = meanwhile => match never {},
            stopped = self.worker.stop() => stopped,
        };
        close(&self.client).await;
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
    loop {
        match client.connected().await {
            // The client logs the reason.
            Err(error) if error.kind() == ErrorKind::NotConnected => sleep(RETRY_DELAY).await,
            connected => return connected.map(|()| client),
        }
    }
}

async fn start_worker(
    client: &Client,
    arguments: &WorkArgs,
    definition: &AppDefinition,
) -> Result<AppWorker, Error> {
    let app = definition.host().abilities(&arguments.abilities);
    // The supervisor has already rejected an invalid selection.
    let selected = arguments.selection.apply(&definition.tasks).unwrap_or_default();
    app.worker()
        .id(arguments.id.as_deref().unwrap_or_default())
        .only(selected.iter().map(|task| &task.name))
        .capacity(0)
        .supervised()
        .start(client)
        .await
}
