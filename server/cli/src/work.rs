//! `pinfold work`, which runs the tasks of an application in a pool of processes.
//!
//! ```text
//! supervisor ─┬─ guard ── child ── descendants
//!             └─ guard ── child ── descendants
//! ```
//!
//! The supervisor holds the session, and runs a master candidate and a worker. Each child imports
//! the application and runs its handlers. Each guard kills its child and the child's descendants
//! when the supervisor asks for it or dies.
//!
//! `pool` makes all decisions and performs no I/O. `supervisor` carries them out, through `process`
//! for the children, `orphans` for what a stopped handler abandons, and `connection` and `outcome`
//! for the servers.

mod arguments;
mod attempt_log;
mod client_options;
mod connection;
mod dev_server;
mod directory;
mod interpreter;
mod launch;
mod memory;
mod monitor;
mod npm;
mod orphans;
mod outboxes;
mod outcome;
mod pool;
mod process;
mod rebuilds;
mod reload;
mod supervisor;

use std::process::ExitCode;

use futures::stream::{StreamExt, pending, unfold};
use pinfold_recipes::app::protocol;
use pinfold_recipes::internal::FAILED_ATTEMPT;
use rustix::process::Signal;

pub(crate) use self::arguments::{WORK_HELP, WorkArgs};
pub(crate) use self::launch::{Launch, launch};
use self::monitor::Monitor;
use self::npm::NpmShell;
use self::pool::{PoolEnd, Respawn};
use self::process::ChildSpec;
use self::reload::SourceWatcher;
use self::supervisor::Supervisor;
use crate::commands::{self, Failure, Signals};
use crate::output;

/// Runs the application's tasks until a signal arrives, and returns the exit code.
pub(crate) fn run(arguments: &WorkArgs) -> ExitCode {
    arguments.log.apply();
    // The line for a finished task already reports its failure.
    output::init_queued_logging("warn,pinfold_cli::work=info", FAILED_ATTEMPT);
    commands::run(async {
        let outcome = work(arguments).await;
        output::flush_log();
        outcome.map(|()| 0)
    })
}

async fn work(arguments: &WorkArgs) -> Result<(), Failure> {
    let npm = NpmShell::find();
    let configured_hosts = arguments.session.options()?.hosts;
    let monitor = Monitor::start(arguments.http.as_deref()).await?;
    let program = interpreter::command_line(arguments).await.map_err(|failure| match failure {
        Failure::System(reason) => Failure::System(directory::blame_if_deleted(reason)),
        other => other,
    })?;
    let mut signals = Signals::listen(&[Signal::INT, Signal::TERM, Signal::HUP])?;
    let server = arguments.dev.then(|| dev_server::start(&configured_hosts)).transpose();
    let server =
        server.map_err(|failure| arguments.session.blame_empty_hosts().unwrap_or(failure))?;
    let hosts = match &server {
        Some(server) => Some(server.address()),
        None => arguments.given.contains("hosts").then_some(configured_hosts),
    };
    let input = interpreter::has_debugger_input(arguments).then(process::share_stdin).flatten();
    let spec = ChildSpec { program, hosts, input };
    let mut changes = match (arguments.reload, &arguments.exec) {
        (false, _) => pending().boxed_local(),
        (true, Some(_)) => rebuilds::watch(spec.program[0].clone().into()),
        (true, None) => {
            let next = async |mut sources: SourceWatcher| Some((sources.next().await, sources));
            unfold(SourceWatcher::start(&arguments.application, arguments.poll)?, next)
                .boxed_local()
        }
    };
    // With `--reload`, the next edit can repair an application that does not load.
    let mut respawn = if arguments.reload { Respawn::restart() } else { Respawn::first_start() };
    while let PoolEnd::Changed = Supervisor::new(arguments, &spec, npm, respawn, monitor.clone())
        .run(&mut signals, &mut changes)
        .await?
    {
        respawn = Respawn::restart();
    }
    match server.map(dev_server::DevServer::stop) {
        Some(Err(error)) => Err(Failure::System(format!("--dev: {error}"))),
        _ => Ok(()),
    }
}
