//! Keeps a program and its descendants from outliving their supervisor, on each platform.
//!
//! Linux helps in two ways. A subreaper adopts its orphaned descendants, so it can still find them.
//! The kernel also kills a process on request when its parent dies.
//!
//! macOS offers neither. There, the guard keeps a [`Lineage`] up to date, and a [`Watchdog`] stands
//! in for the kernel. A process escapes if it leaves the program's process group and loses its
//! parent between two updates, as a daemon does.

use std::collections::HashMap;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use pinfold_system::{children, start_time};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

/// Whether [`adopt_orphans`] and [`die_with_parent`] have an effect.
pub(crate) const HAS_KERNEL_SUPPORT: bool = cfg!(target_os = "linux");
/// How often to update a [`Lineage`] without kernel support.
pub(super) const UPDATE_INTERVAL: Duration = Duration::from_millis(100);

/// Makes this process the parent of its orphaned descendants, if the platform allows it.
pub(super) fn adopt_orphans() {
    #[cfg(target_os = "linux")]
    let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
}

/// Asks the kernel to kill this process when its parent exits, if the platform allows it.
pub(super) fn die_with_parent() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    Ok(())
}

/// A program and its known descendants, including those that have since lost their parent.
pub(super) struct Lineage {
    /// The program's process group.
    group: Pid,
    /// The start time of each process, which keeps us from killing a later one with the same ID.
    started: HashMap<Pid, u64>,
}

impl Lineage {
    /// Starts with a program that leads its own process group and has not been reaped.
    pub(super) fn of(program: Pid) -> Lineage {
        let started = start_time(program).map(|time| (program, time));
        Lineage { group: program, started: started.into_iter().collect() }
    }

    /// Forgets the processes that have exited, and adds the descendants of the others.
    pub(super) fn update(&mut self) {
        self.started.retain(|id, time| start_time(*id) == Some(*time));
        let mut parents: Vec<Pid> = self.started.keys().copied().collect();
        while let Some(parent) = parents.pop() {
            for child in children(parent) {
                if !self.started.contains_key(&child) {
                    self.started.extend(start_time(child).map(|time| (child, time)));
                    parents.push(child);
                }
            }
        }
    }

    /// Kills the process group and every descendant that can be found.
    pub(super) fn kill(mut self) {
        // Stop the group first. It then does no more work, but its children keep their parents.
        let _ = kill_process_group(self.group, Signal::STOP);
        self.update();
        let _ = kill_process_group(self.group, Signal::KILL);
        for id in self.started.into_keys() {
            let _ = kill_process(id, Signal::KILL);
        }
    }
}

/// A process that kills a process group when this handle is dropped or its owner dies.
///
/// The watchdog is a shell, so it survives if a user kills every process named `pinfold`.
pub(super) struct Watchdog(Child);

impl Watchdog {
    pub(super) fn start(group: Pid) -> io::Result<Watchdog> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("read -r line || kill -s KILL -- -{group}")]);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        shell.process_group(0).spawn().map(Watchdog)
    }

    /// Makes the watchdog exit without killing anything.
    pub(super) fn dismiss(&mut self) {
        if let Some(mut input) = self.0.stdin.take() {
            // The write only fails if the watchdog has already been killed.
            let _ = input.write_all(b"\n");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    fn start_group(script: &str) -> (Child, Pid) {
        let mut shell = Command::new("bash");
        shell.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let shell = shell.process_group(0).spawn().unwrap();
        let group = Pid::from_child(&shell);
        (shell, group)
    }

    #[test]
    fn descendant_in_another_group_is_killed_without_a_subreaper() {
        for is_orphaned in [false, true] {
            // With job control, the background job gets a process group of its own.
            let (mut shell, group) =
                start_group("set -m; (echo; sleep 20; echo survived) & read -r line");
            let mut lineage = Lineage::of(group);
            let mut output = shell.stdout.take().unwrap();
            output.read_exact(&mut [0]).unwrap();
            if is_orphaned {
                lineage.update();
                shell.wait().unwrap();
            }
            lineage.kill();
            assert_eq!(io::read_to_string(output).unwrap(), "", "orphaned: {is_orphaned}");
            shell.wait().unwrap();
        }
    }

    #[test]
    fn watchdog_kills_the_group_unless_it_is_dismissed() {
        for (is_dismissed, signal) in [(false, Some(Signal::KILL.as_raw())), (true, None)] {
            let (mut shell, group) = start_group("read -r line");
            let mut watchdog = Watchdog::start(group).unwrap();
            if is_dismissed {
                watchdog.dismiss();
            }
            // `wait` closes the child's input, as the death of this process would.
            watchdog.0.wait().unwrap();
            assert_eq!(shell.wait().unwrap().signal(), signal);
        }
    }
}
