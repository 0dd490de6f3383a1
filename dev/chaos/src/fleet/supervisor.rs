//! Runs one `pinfold work` process, stops it, and records its lapses and its exit in the ledger.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::io;
use tokio::net::unix::pipe;
use tokio::task::AbortHandle;
use tokio::time::sleep;
use xtask::build::languages::Program;
use xtask::build::node;

use super::history::Line;
use super::ledger::Ledger;

/// The messages with which a supervisor reports that its session has or may have expired.
///
/// The judge needs them because a busy machine causes outages that the harness has not injected.
/// In turn, a cut link or a fault of the servers excuses nothing unless it has this effect.
const LAPSE_MESSAGES: [&str; 2] = ["stopping the handlers that", "lost the session"];
const GRACE: Duration = Duration::from_secs(1);
/// The time within which a worker must treat another signal as a copy of the first.
const COPY_WINDOW: Duration = Duration::from_millis(500);
/// The interval at which the ledger's length is read during the grace period.
const GRACE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The way in which a request to stop reaches a supervisor.
#[derive(Clone, Copy, Debug)]
enum Route {
    /// Only the supervisor receives the signal, as under Docker.
    Process,
    /// Its process group does, as after Ctrl-C.
    Group,
    /// The supervisor and all its descendants do, as under systemd by default.
    EveryProcess,
    /// The group does, and the supervisor's parent forwards a copy after this delay. `npm run` does
    /// so at once, and `uv run` after up to 200 ms. The harness acts as that parent.
    Forwarded(Duration),
}

/// The late copy is listed twice, because it is the hardest to tell from a second request.
const ROUTES: [Route; 6] = [
    Route::Process,
    Route::Group,
    Route::EveryProcess,
    Route::Forwarded(Duration::ZERO),
    Route::Forwarded(Duration::from_millis(200)),
    Route::Forwarded(Duration::from_millis(200)),
];

/// Returns the command that runs `program` in `dir` as the worker `name`.
pub(super) fn work_command(pinfold: &Path, program: &Program, dir: &Path, name: &str) -> Command {
    let Program { language, command: program } = program;
    let mut command = Command::new(pinfold);
    command.arg("work").current_dir(dir).env("FLEET_WORKER", name).process_group(0);
    match *language {
        "python" => command
            .args(["fleet:app", "--python", &program[0]])
            .env("PYTHONPATH", Path::new(&program[1]).with_file_name("")),
        "node" => command.arg(&program[1]).env("NODE_PATH", node::modules()),
        _ => command.args(["--exec", &program[0]]),
    };
    command.args(["--id", name, "--able", language]);
    command.arg(format!("--grace={}ms", GRACE.as_millis()));
    command.args(["--cancel-grace=1s", "--import-timeout=90s"]);
    command
}

/// One `pinfold work` process. Dropping it kills the process and its children.
pub(super) struct Supervisor {
    pub(super) name: String,
    pub(super) session_timeout: Duration,
    process: Child,
    /// The file that receives the standard error.
    log: PathBuf,
    /// The task that reads the standard output. Aborting it closes the pipe.
    output_reader: AbortHandle,
    is_stopping: bool,
    /// The number of lapses in the log when it was last read.
    lapses: usize,
    /// The length of the ledger before the log was last read.
    checked_at: Line,
}

impl Supervisor {
    /// Starts a command from [`work_command`], with its log in `dir`.
    pub(super) fn spawn(
        mut command: Command,
        name: String,
        session_timeout: Duration,
        dir: &Path,
        ledger: &Ledger,
    ) -> Result<Supervisor> {
        let log = dir.join(format!("{name}.log"));
        let (writer, mut output) = pipe::pipe()?;
        let reader = tokio::spawn(async move { io::copy(&mut output, &mut io::sink()).await });
        command.arg(format!("--session-timeout={}s", session_timeout.as_secs()));
        command.stdin(Stdio::null()).stdout(writer.into_blocking_fd()?).stderr(File::create(&log)?);

        let checked_at = ledger.read()?.lines.len();
        let process = command.spawn().with_context(|| format!("cannot start {name}"))?;
        Ok(Supervisor {
            name,
            session_timeout,
            process,
            log,
            output_reader: reader.abort_handle(),
            is_stopping: false,
            lapses: 0,
            checked_at,
        })
    }

    /// Records any new lapse, and the exit of a stopped process. Returns `false` after that exit,
    /// and the caller must then drop the supervisor, because its process ID can be reused.
    pub(super) fn check(&mut self, ledger: &Ledger) -> Result<bool> {
        let name = &self.name;
        let status = self.process.try_wait()?;
        let since = std::mem::replace(&mut self.checked_at, ledger.read()?.lines.len());
        let log = fs::read(&self.log)?;
        let log = String::from_utf8_lossy(&log);
        let lapses = LAPSE_MESSAGES.iter().map(|message| log.matches(message).count()).sum();
        if std::mem::replace(&mut self.lapses, lapses) < lapses {
            ledger.write(&format!("lapse {name} {since}"))?;
        }

        let Some(status) = status else { return Ok(true) };
        let is_orderly = match status.code() {
            Some(code) => matches!(code, 0 | 75),
            // The signal kills a supervisor that has not installed its handler yet.
            None => ledger.read()?.runs.iter().all(|run| run.worker != *name),
        };
        ensure!(
            self.is_stopping && is_orderly,
            "{name} exited unexpectedly ({status}); see {name}.log"
        );
        ledger.write(&format!("exit {name} {}", status.code().unwrap_or(-1)))?;
        Ok(false)
    }

    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        kill_process(Pid::from_child(&self.process), signal)
            .with_context(|| format!("cannot signal {}", self.name))
    }

    /// Makes one request to stop, in a random way. Returns once the grace period may have ended.
    pub(super) async fn stop(&mut self, ledger: &Ledger, random: &mut Rng) -> Result<()> {
        let name = &self.name;
        let route = ROUTES[random.usize(..ROUTES.len())];
        let signal = if random.bool() { Signal::TERM } else { Signal::INT };
        self.is_stopping = true;
        ledger.write(&format!("stop {name} {signal:?} {route:?}"))?;
        if random.bool() {
            ledger.write(&format!("note {name} loses the reader of its output"))?;
            self.output_reader.abort();
        }

        // On a slow machine, a copy can arrive so late that it counts as a second request.
        let min_grace = if matches!(route, Route::Forwarded(_)) { COPY_WINDOW } else { GRACE };
        let earliest_end = Instant::now() + min_grace;
        self.deliver(signal, route).await?;
        let line = last_line_before(earliest_end, ledger).await?;
        ledger.write(&format!("grace {name} {line}"))
    }

    async fn deliver(&self, signal: Signal, route: Route) -> Result<()> {
        let id = Pid::from_child(&self.process);
        match route {
            Route::Process => self.signal(signal)?,
            Route::Group => kill_process_group(id, signal)?,
            Route::EveryProcess => {
                self.signal(signal)?;
                for descendant in pinfold_system::descendants(id, &[]) {
                    // The descendant may have exited since it was listed.
                    let _ = kill_process(descendant, signal);
                }
            }
            Route::Forwarded(delay) => {
                kill_process_group(id, signal)?;
                sleep(delay).await;
                self.signal(signal)?;
            }
        }
        Ok(())
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        // Errors are ignored because the process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Waits until `deadline`, and returns the last line that was certainly written before it, or 0.
async fn last_line_before(deadline: Instant, ledger: &Ledger) -> Result<Line> {
    let mut last = 0;
    loop {
        // The clock is read after the ledger, so a delay here can only lower the result.
        let length = ledger.read()?.lines.len();
        if Instant::now() >= deadline {
            return Ok(last);
        }
        last = length;
        sleep(GRACE_POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use xtask::build::workspace;

    /// If a message changed unnoticed, the judge would reject what an outage allows.
    #[test]
    fn supervisor_still_logs_the_lapse_messages() {
        let sources = [
            "core/recipes/src/jobs/worker/worker_loop/outage.rs",
            "server/cli/src/work/supervisor.rs",
        ];
        for (message, source) in super::LAPSE_MESSAGES.into_iter().zip(sources) {
            let text = std::fs::read_to_string(workspace::root().join(source)).unwrap();
            assert!(text.contains(message), "{source} no longer logs {message:?}");
        }
    }

    /// If this reason changed unnoticed, no handler would leave its thread running.
    #[test]
    fn python_handler_still_recognises_an_outage() {
        for source in ["dev/chaos/programs/fleet.py", "core/recipes/src/base/guard.rs"] {
            let text = std::fs::read_to_string(workspace::root().join(source)).unwrap();
            assert!(text.contains("\"no response"), "{source} has another reason for an outage");
        }
    }
}
