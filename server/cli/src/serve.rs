//! `pinfold serve`, which runs a server until it receives a signal.

mod image;
mod liveness;
mod pod;

use std::path::PathBuf;

use clap::Args;
use image::ImageVariables;
use pinfold_server::internal::apply_addresses;
use pinfold_server::{Config, Server, ServerError};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::output::LogOptions;

/// The environment variables that ZooKeeper's scripts use for Java system properties. Pinfold reads
/// these variables too.
const FLAG_VARIABLES: [&str; 2] = ["SERVER_JVMFLAGS", "JVMFLAGS"];

pub(crate) const SERVE_HELP: &str = "\
Settings are read from these sources, and later sources override earlier ones:
  -Dname=value in the variables SERVER_JVMFLAGS and JVMFLAGS
  the configuration file (zoo.cfg with ZooKeeper's keys; keys that have no effect are logged),
    or without one the ZOO_* variables of ZooKeeper's container image
  -Dname=value on the command line (zookeeper.DigestAuthenticationProvider.superDigest, ...)
  --listen, --listen-secure and --data-dir

The variables override the file for five settings that ZooKeeper reads only from Java properties: \
jute.maxbuffer, java.security.auth.login.config, com.sun.net.ssl.checkRevocation, \
readonlymode.enabled and znode.container.*.

Without a configuration file, a server that listens only on loopback has no connection limit and \
answers every four-letter word. A server that other machines can reach uses ZooKeeper's defaults: \
60 connections per address, and only `srvr`.

Settings specific to Pinfold include:
  pinfold.digestEvery
      Sets the number of log records between two comparisons of the servers' state checksums. A \
server that disagrees with the majority shuts down. 0 disables the check [default: 1000]
  pinfold.snapshotBytesPerSecond
      Limits the rate at which a snapshot is sent to another server. 0 means no limit \
[default: 104857600]
  pinfold.diskFaults
      Simulates disk faults in tests. Names a file that is read before every write and sync, and \
that may contain `slow MS` or `full` [default: none]

Examples:
  pinfold serve
  pinfold serve --listen 0.0.0.0:2181 --data-dir /var/lib/pinfold
  pinfold serve --config /etc/zookeeper/zoo.cfg -Djute.maxbuffer=4194304
  pinfold serve --listen-secure 0.0.0.0:2281 -Dssl.keyStore.location=server.pem \\
      -Dssl.trustStore.location=clients.pem
  pinfold serve -Djava.security.auth.login.config=jaas.conf";

/// Arguments of `serve`.
#[derive(Debug, Args)]
pub(crate) struct Serve {
    /// Listens on this address, as HOST:PORT. Port 0 picks a free port [default: 127.0.0.1:2181].
    #[arg(long, value_name = "ADDR")]
    listen: Option<String>,
    /// Listens for TLS connections on this address, as HOST:PORT. Requires
    /// -Dssl.keyStore.location=FILE. A plaintext port then only opens if one is named too.
    #[arg(long, value_name = "ADDR")]
    listen_secure: Option<String>,
    /// Stores the log and snapshots in this directory, which is created if it does not exist
    /// [default: ./pinfold-data].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Reads settings from this ZooKeeper configuration file (zoo.cfg).
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Takes the server ID from the name of a StatefulSet's pod, and writes it to `myid`. The ID is
    /// the pod's ordinal plus 1, so pinfold-0 is server 1.
    #[arg(long, value_name = "NAME", value_parser = pod::server_id)]
    pod_name: Option<u64>,
    /// Sets a property in Java's syntax, -Dname=value. May be repeated.
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    properties: Vec<String>,
    /// Starts no server, but checks the running one that has these settings. Exits with status 1
    /// if it needs a restart. The check needs no quorum and no credentials.
    #[arg(long)]
    pub(crate) check_live: bool,
    #[command(flatten)]
    pub(crate) log: LogOptions,
}

fn load_config(serve: &Serve, variables: &mut ImageVariables) -> Result<Config, ServerError> {
    let file = serve.config.clone().or(variables.config_file());
    let is_configured = file.is_some() || variables.has_settings();
    let mut config = match &file {
        Some(path) => Config::read(path)?,
        None if is_configured => variables.config(serve.data_dir.is_none())?,
        None => Config::default(),
    };
    for variable in FLAG_VARIABLES {
        if let Ok(flags) = std::env::var(variable) {
            config.java_flags(variable, &flags)?;
        }
    }
    for property in &serve.properties {
        let (name, value) = property.split_once('=').unwrap_or((property, ""));
        config.property("command line", name, value)?;
    }
    apply_addresses(&mut config, serve.listen.as_deref(), serve.listen_secure.as_deref())?;
    match &serve.data_dir {
        Some(data_dir) => config.data_dir = data_dir.clone(),
        None => config.require_data_dir()?,
    }
    if is_configured {
        // ZooKeeper enables its admin server by default, so do the same when running from a
        // zoo.cfg.
        config.admin.enabled.get_or_insert(true);
    }
    config.check()?;
    Ok(config)
}

/// Starts the server, or returns `None` if a signal arrives first.
///
/// A server in a new ensemble waits for its peers during startup, so the wait must be
/// interruptible.
async fn start(
    config: Config,
    interrupt: &mut Signal,
    terminate: &mut Signal,
) -> Result<Option<Server>, ServerError> {
    let starting = tokio::task::spawn_blocking(|| Server::builder().config(config).start());
    tokio::select! {
        started = starting => started.map_err(|_| ServerError::Panicked)?.map(Some),
        _ = interrupt.recv() => Ok(None),
        _ = terminate.recv() => Ok(None),
    }
}

/// Disables transparent huge pages for this process.
///
/// As the znode tree grows, the kernel has to zero each new page. Zeroing a huge page stalls the
/// server for milliseconds, and much of the page is never used.
fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "cannot disable transparent huge pages");
    }
}

/// Raises the soft limit on open files to the hard limit, as the JVM does for ZooKeeper.
fn raise_open_file_limit() {
    let Rlimit { current: Some(soft), maximum } = getrlimit(Resource::Nofile) else { return };
    let raise = |limit| setrlimit(Resource::Nofile, Rlimit { current: Some(limit), maximum });
    // macOS reports no hard limit, but rejects values above a system-wide maximum.
    let mut limit = maximum.unwrap_or(1 << 20);
    while limit > soft && raise(limit).is_err() {
        limit /= 2;
    }
}

/// Checks the running server that has the settings of `serve`, and describes any problem.
pub(crate) fn check_live(serve: &Serve) -> Result<(), String> {
    let config = load_config(serve, &mut ImageVariables::from_environment());
    liveness::check(&config.map_err(|error| error.to_string())?)
}

/// Runs the server until a signal arrives or the server fails.
pub(crate) fn run(serve: &Serve) -> Result<(), ServerError> {
    disable_huge_pages();
    raise_open_file_limit();
    let mut variables = ImageVariables::from_environment();
    let config = load_config(serve, &mut variables)?;
    variables.reject_unsafe(&config)?;
    match serve.pod_name {
        Some(id) => pod::write_id(&config, id)?,
        None => variables.write_id(&config)?,
    }
    variables.warn_if_unused(&config);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(ServerError::Thread)?;
    // Install the handlers before the server starts, so that an early signal is not lost.
    let (mut interrupt, mut terminate) = {
        let _guard = runtime.enter();
        runtime.spawn(log_hangups(signal(SignalKind::hangup()).map_err(ServerError::Thread)?));
        (
            signal(SignalKind::interrupt()).map_err(ServerError::Thread)?,
            signal(SignalKind::terminate()).map_err(ServerError::Thread)?,
        )
    };
    loop {
        let starting = start(config.clone(), &mut interrupt, &mut terminate);
        let Some(server) = runtime.block_on(starting)? else {
            // Do not wait for the startup thread, which may still be waiting for peers.
            runtime.shutdown_background();
            return Ok(());
        };
        if runtime.block_on(serve_until_signal(&server, &mut interrupt, &mut terminate)) {
            return server.stop_with_process();
        }
        match server.stop() {
            Err(error) if error.is_damage() => {
                tracing::warn!("cannot repair the damage from memory; starting the server again");
            }
            stopped => return stopped,
        }
    }
}

/// Logs each SIGHUP. Tools such as logrotate send it to ask for a reload, not for a stop.
async fn log_hangups(mut hangup: Signal) {
    while hangup.recv().await.is_some() {
        tracing::warn!(
            "received SIGHUP; still running, because only a restart applies new settings"
        );
    }
}

/// Announces the server and waits. Returns `true` at a signal, and `false` if the server fails.
async fn serve_until_signal(
    server: &Server,
    interrupt: &mut Signal,
    terminate: &mut Signal,
) -> bool {
    // Ignore write errors. The server keeps running even if its parent has closed the pipe.
    let _ = crate::output::print(&format!("pinfold: serving on {}\n", server.address()));
    if let Some(secure) = server.secure_address() {
        let _ = crate::output::print(&format!("pinfold: serving TLS on {secure}\n"));
    }
    tokio::select! {
        _ = interrupt.recv() => tracing::info!("received SIGINT; shutting down"),
        _ = terminate.recv() => tracing::info!("received SIGTERM; shutting down"),
        () = server.failed() => return false,
    }
    true
}
