//! Runs a server inside the current process. This is used by the `pinfold` binary, by tests and by
//! small applications.

mod controls;
mod freshness;

use std::fs::DirBuilder;
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use pinfold_storage::FaultyFileSystem;
use pinfold_system::internal::lock;
use tokio::runtime::{Builder as RuntimeBuilder, Runtime};
use tokio::sync::watch;
use tokio::task::unconstrained;

use crate::admin::health::log_stalls;
use crate::admin::http::HttpService;
use crate::bootstrap::{Bootstrap, Recovered};
use crate::config::Config;
pub use crate::environment::Link;
use crate::environment::{Controls, Environment};
use crate::error::ServerError;
use crate::message::Message;
use crate::shared::Shared;

/// A running server.
///
/// The server runs on its own threads and does not require the caller to have a Tokio runtime.
///
/// Dropping a `Server` has the same effect as calling [`Server::stop`]. Both block until the server
/// has shut down.
///
/// The server does not change the process's limit on open files. It rejects new connections when
/// the process comes close to that limit, so that the log can still open its files.
#[derive(Debug)]
pub struct Server {
    address: String,
    shared: Arc<Shared>,
    http: Vec<(HttpService, String)>,
    stop: watch::Sender<bool>,
    threads: Vec<JoinHandle<()>>,
    failure: Arc<Failure>,
    temporary: Option<Temporary>,
    /// Sockets that reserve the server's ports between a simulated crash and the restart.
    reserved: Vec<OwnedFd>,
}

#[derive(Debug)]
struct Failure {
    error: Mutex<Option<ServerError>>,
    happened: watch::Sender<bool>,
}

/// Configures and starts a [`Server`].
#[derive(Clone, Debug)]
pub struct Builder {
    config: Config,
    has_data_dir: bool,
}

impl Builder {
    /// Sets the `host:port` to listen on. Port 0 selects a free port.
    ///
    /// The default is `127.0.0.1:0`.
    pub fn listen(mut self, address: &str) -> Builder {
        self.config.listen_on(address);
        self
    }

    /// Adds a TLS-only port at the given `host:port`. Port 0 selects a free port.
    ///
    /// This requires the `ssl.keyStore.location` property. By default there is no TLS port.
    pub fn listen_secure(mut self, address: &str) -> Builder {
        self.config.tls.listen = Some(address.to_owned());
        self
    }

    /// Applies a zoo.cfg setting or a Java system property, such as `ssl.keyStore.location` or
    /// `zookeeper.superUser`.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if a known setting has an invalid value.
    pub fn property(mut self, name: &str, value: &str) -> Result<Builder, ServerError> {
        self.config.property("property", name, value)?;
        Ok(self)
    }

    /// Sets the directory that stores the log and the snapshots.
    ///
    /// By default the server uses a new temporary directory, which is deleted when it stops.
    pub fn data_dir(mut self, path: impl AsRef<Path>) -> Builder {
        self.config.data_dir = path.as_ref().to_owned();
        self.has_data_dir = true;
        self
    }

    /// Sets the length of a tick in milliseconds. Session timeouts are limited to between 2 and 20
    /// ticks.
    ///
    /// The default is 2000. A value of 0 is treated as 1.
    pub fn tick_time_ms(mut self, tick_time_ms: u32) -> Builder {
        self.config.tick_time_ms = tick_time_ms.max(1);
        self
    }

    /// Replaces the entire configuration, including the listen address and the data directory.
    pub fn config(mut self, config: Config) -> Builder {
        self.config = config;
        self.has_data_dir = true;
        self
    }

    /// Uses a new temporary directory that is deleted when the server stops. This overrides any
    /// previously configured data directory.
    pub fn temporary_data_dir(mut self) -> Builder {
        self.has_data_dir = false;
        self
    }

    /// Starts the server.
    ///
    /// This blocks until the data directory has been recovered. Clients can connect as soon as it
    /// returns. A member of an ensemble whose directory is empty or damaged also waits for its
    /// peers.
    ///
    /// # Errors
    ///
    /// Returns an error if the server cannot start, for example because the address is in use or
    /// the data directory is inaccessible or corrupt.
    pub fn start(mut self) -> Result<Server, ServerError> {
        let temporary = if self.has_data_dir { None } else { Some(Temporary::new()?) };
        if let Some(Temporary(path)) = &temporary {
            self.config.data_dir = path.clone();
            // Keep the log in the temporary directory too. Deleting the directory then also deletes
            // the log.
            self.config.storage.log_dir = None;
            self.config.property("property", "pinfold.temporary", "true")?;
        }
        let mut server = Server::launch(self.config, Arc::default())?;
        server.temporary = temporary;
        Ok(server)
    }
}

impl Server {
    /// Returns a builder for a server that listens on a free loopback port.
    pub fn builder() -> Builder {
        let config = Config { listen: "127.0.0.1:0".to_owned(), ..Config::default() };
        Builder { config, has_data_dir: false }
    }

    /// Starts a server on a free loopback port with a new temporary data directory.
    ///
    /// # Errors
    ///
    /// See [`Builder::start`].
    pub fn start() -> Result<Server, ServerError> {
        Server::builder().start()
    }

    /// Returns the bound client address as `host:port`. If the server only accepts TLS, this is the
    /// address of the TLS port.
    pub fn address(&self) -> String {
        self.address.clone()
    }

    /// Returns the bound address of the TLS-only port as `host:port`, or `None` if there is no such
    /// port.
    pub fn secure_address(&self) -> Option<&str> {
        self.shared.config.tls.listen.as_deref()
    }

    /// Returns the bound address of the admin server as `host:port`, or `None` if it is not
    /// running.
    pub fn admin_address(&self) -> Option<&str> {
        self.http_address(HttpService::Admin)
    }

    /// Returns the bound address of the Prometheus endpoint as `host:port`, or `None` if it is not
    /// running.
    pub fn metrics_address(&self) -> Option<&str> {
        self.http_address(HttpService::Metrics)
    }

    fn http_address(&self, service_kind: HttpService) -> Option<&str> {
        let found = self.http.iter().find(|(service, _)| *service == service_kind);
        found.map(|(_, address)| address.as_str())
    }

    /// Returns the directory that stores the log and the snapshots.
    pub fn data_dir(&self) -> &Path {
        &self.shared.config.data_dir
    }

    #[cfg(test)]
    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Stops the server and waits for its threads to exit.
    ///
    /// All acknowledged writes are on disk when this returns. Connections are closed, but their
    /// sessions remain open in the data directory.
    ///
    /// # Errors
    ///
    /// If the server had already stopped because of a failure, that error is returned.
    pub fn stop(mut self) -> Result<(), ServerError> {
        self.shut_down(Message::Stop);
        match lock(&self.failure.error).take() {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Stops the server like [`Server::stop`], but leaks the in-memory tree.
    ///
    /// Use this when the process is about to exit. The operating system reclaims the memory at
    /// once, whereas freeing a million znodes individually takes 0.6 seconds.
    ///
    /// # Errors
    ///
    /// See [`Server::stop`].
    pub fn stop_with_process(mut self) -> Result<(), ServerError> {
        self.shut_down(Message::Stop);
        std::mem::forget(std::mem::take(&mut *self.shared.state_mut()));
        self.stop()
    }

    /// Waits until the server stops on its own, for example after a disk failure.
    ///
    /// Call [`Server::stop`] to get the error. This future can be polled on any runtime.
    pub async fn failed(&self) {
        let mut happened = self.failure.happened.subscribe();
        if happened.wait_for(|happened| *happened).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    fn launch(config: Config, controls: Arc<Controls>) -> Result<Server, ServerError> {
        let runtimes = Runtimes::new(&config)?;
        let (stop, stopped) = watch::channel(false);
        match Server::recover(config, controls, stop, &runtimes) {
            Ok((mut server, recovered)) => {
                server.spawn(recovered, runtimes, stopped)?;
                Ok(server)
            }
            Err(error) => {
                // Drop our runtimes on a separate thread. The caller may be inside another runtime,
                // where dropping a runtime panics. We join the thread to ensure that the ports and
                // the directory are released before we return.
                let _ = thread::spawn(|| drop(runtimes)).join();
                Err(error)
            }
        }
    }

    /// Binds the ports and recovers the state, but does not spawn the server's threads.
    fn recover(
        config: Config,
        controls: Arc<Controls>,
        stop: watch::Sender<bool>,
        Runtimes { clients: runtime, peers }: &Runtimes,
    ) -> Result<(Server, Recovered), ServerError> {
        let mut environment = Environment::default();
        environment.controls = controls;
        environment.peer_runtime = peers.as_ref().map(|peers| peers.handle().clone());
        if let Some(control) = &config.disk_faults {
            environment.fs = Arc::new(FaultyFileSystem::new(environment.fs, control));
        }
        let bootstrap = {
            let _guard = runtime.enter();
            Bootstrap::begin(config, environment)?
        };
        let shared = bootstrap.shared.clone();
        let http = bootstrap.http.clone();
        let address = if shared.config.listen.is_empty() {
            shared.config.tls.listen.clone().unwrap_or_default()
        } else {
            shared.config.listen.clone()
        };
        let recovered = if shared.config.ensemble.has_peers() {
            // The caller may be inside another runtime, where `block_on` panics.
            let start = || runtime.block_on(bootstrap.start());
            shared.environment.join(start, || ()).map_err(ServerError::Thread)?.0?
        } else {
            let _guard = runtime.enter();
            bootstrap.start_alone()?
        };
        let failure =
            Arc::new(Failure { error: Mutex::new(None), happened: watch::Sender::new(false) });
        let server = Server {
            address,
            shared,
            http,
            stop,
            threads: Vec::new(),
            failure,
            temporary: None,
            reserved: Vec::new(),
        };
        Ok((server, recovered))
    }

    fn spawn(
        &mut self,
        mut recovered: Recovered,
        runtimes: Runtimes,
        mut stopped: watch::Receiver<bool>,
    ) -> Result<(), ServerError> {
        let accepting = std::mem::take(&mut recovered.accepting);
        self.spawn_pipeline(recovered)?;
        let shared = self.shared.clone();
        runtimes.clients.spawn(async move { log_stalls(&shared).await });
        let shared = self.shared.clone();
        runtimes.clients.spawn(async move { freshness::record_freshness(&shared).await });
        // The runtimes get a thread because they must not be dropped inside another runtime.
        let run = move || {
            runtimes.clients.block_on(async {
                let _ = stopped.wait_for(|stopped| *stopped).await;
                for task in &accepting {
                    task.abort();
                }
            });
            drop(runtimes);
        };
        let thread = thread::Builder::new().name("pinfold-listener".to_owned()).spawn(run);
        self.threads.push(thread.map_err(ServerError::Thread)?);
        Ok(())
    }

    fn spawn_pipeline(&mut self, recovered: Recovered) -> Result<(), ServerError> {
        let failure = self.failure.clone();
        let stop = self.stop.clone();
        // The pipeline has a dedicated runtime, which only drives the pipeline's channel and
        // timers. The pipeline can therefore block without stalling other tasks.
        let runtime = RuntimeBuilder::new_current_thread().enable_time().build();
        let runtime = runtime.map_err(ServerError::Thread)?;
        let run = move || {
            let Recovered { directory, mut pipeline, .. } = recovered;
            let guard =
                ExitGuard { failure: failure.clone(), stop, cleanly: AtomicBool::new(false) };
            // Disable cooperative yielding for socket writes, since this runtime has no other tasks
            // to yield to.
            match runtime.block_on(unconstrained(pipeline.run())) {
                Ok(()) => guard.cleanly.store(true, Ordering::Relaxed),
                Err(ServerError::Crashed) => {
                    guard.cleanly.store(true, Ordering::Relaxed);
                    return pipeline.abandon();
                }
                Err(error) => {
                    tracing::error!(%error, "fatal error; stopping the server");
                    *lock(&failure.error) = Some(error);
                }
            }
            pipeline.finish();
            // Release the directory lock only after all files have been closed.
            drop(directory);
        };
        let thread = thread::Builder::new().name("pinfold-pipeline".to_owned()).spawn(run);
        self.threads.push(thread.map_err(ServerError::Thread)?);
        Ok(())
    }

    /// Sends the given stop message to the pipeline and waits for the server's threads to exit.
    fn shut_down(&mut self, message: Message) {
        let _ = self.shared.pipeline().send(message);
        let threads = std::mem::take(&mut self.threads);
        for thread in threads {
            if thread.join().is_err() {
                lock(&self.failure.error).get_or_insert(ServerError::Panicked);
            }
            // The pipeline thread is joined first, so that its last responses are sent before the
            // connections close.
            self.stop.send_replace(true);
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.shut_down(Message::Stop);
    }
}

/// A guard that signals the rest of the server when the pipeline exits. The signal is sent even if
/// the pipeline panics.
struct ExitGuard {
    failure: Arc<Failure>,
    stop: watch::Sender<bool>,
    cleanly: AtomicBool,
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        self.stop.send_replace(true);
        if !self.cleanly.load(Ordering::Relaxed) {
            self.failure.happened.send_replace(true);
        }
    }
}

/// A temporary directory that is deleted on drop.
#[derive(Debug)]
struct Temporary(PathBuf);

impl Temporary {
    fn new() -> Result<Temporary, ServerError> {
        let number = getrandom::u64().map_err(|error| ServerError::Random(error.to_string()))?;
        let path = std::env::temp_dir().join(format!("pinfold-{number:016x}"));
        DirBuilder::new().mode(0o700).create(&path).map_err(ServerError::Temporary)?;
        Ok(Temporary(path))
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, "cannot remove temporary directory {}", self.0.display());
        }
    }
}

/// The threads that serve the server's connections.
struct Runtimes {
    /// The runtime for the other servers, or `None` on a standalone server. If they shared the
    /// clients' threads, slow requests would delay the heartbeats.
    peers: Option<Runtime>,
    clients: Runtime,
}

impl Runtimes {
    fn new(config: &Config) -> Result<Runtimes, ServerError> {
        let build = |name: &str, threads: usize| {
            let mut builder = RuntimeBuilder::new_multi_thread();
            builder.worker_threads(threads).thread_name(name).enable_all();
            builder.build().map_err(ServerError::Thread)
        };
        let threads = thread::available_parallelism().map_or(2, |n| n.get().clamp(2, 8));
        let peers = config.is_distributed().then(|| build("pinfold-peers", threads.div_ceil(4)));
        Ok(Runtimes { peers: peers.transpose()?, clients: build("pinfold-server", threads)? })
    }
}
