//! Runs a command with a time limit, so that a hanging test cannot block the whole run.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};

/// Runs a command. If it exceeds `limit`, kills it together with all of its descendants.
pub(crate) fn run(command: &mut Command, limit: Duration) -> Result<()> {
    let mut child = command.spawn().context("cannot start the command")?;
    let deadline = Instant::now() + limit;
    while child.try_wait()?.is_none() {
        if Instant::now() > deadline {
            kill_with_descendants(Pid::from_child(&child));
            child.wait()?;
            let minutes = limit.as_secs() / 60;
            bail!("timed out after {minutes} minutes; the last lines above show what was running");
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    let status = child.wait()?;
    ensure!(status.success(), "{status}");
    Ok(())
}

fn kill_with_descendants(root: Pid) {
    for pid in [root].into_iter().chain(pinfold_system::descendants(root, &[])) {
        // Errors are ignored because the process may have exited already.
        let _ = kill_process(pid, Signal::KILL);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::process::{Command, Stdio};
    use std::time::Duration;

    use super::run;

    #[test]
    fn timeout_kills_the_command_and_its_descendants() {
        let (mut read, write) = std::io::pipe().unwrap();
        let mut hang = Command::new("sh");
        hang.args(["-c", "sleep 600 & sleep 600"]).stdout(Stdio::from(write));
        let error = run(&mut hang, Duration::from_millis(200)).unwrap_err();
        assert!(error.to_string().contains("timed out"), "{error:#}");
        // The read returns EOF once every copy of the pipe's write end is closed. EOF therefore
        // shows that the killed processes are gone. `hang` holds a copy too, so we drop `hang`
        // first.
        drop(hang);
        assert_eq!(read.read(&mut [0]).unwrap(), 0);
        run(&mut Command::new("true"), Duration::from_secs(600)).unwrap();
    }
}
