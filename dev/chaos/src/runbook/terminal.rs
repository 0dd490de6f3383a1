//! Runs the shell blocks of one procedure, unmodified, on the hosts of a site.
//!
//! The hosts have no systemd. `systemctl` is therefore a shell function that prints its arguments
//! and waits until the harness has started or stopped the server.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use xtask::step;

use super::page::Section;
use super::security;
use crate::harness::{POLL_INTERVAL, wait_for};
use crate::site::{Hosts, Site, TIMEOUT};

const PRELUDE: &str = "set -euo pipefail\nsystemctl() { echo \"@systemctl $*\"; read -r; }\n";

/// A shell in its own process group. Dropping it kills the shell and its background jobs.
struct Shell(Child);

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        let _ = self.0.wait();
    }
}

/// A site, and the operator's progress through one section of the runbook.
pub(super) struct Terminal<'a> {
    pub(super) site: Site,
    /// Variables that the procedure tells the operator to set.
    pub(super) variables: Vec<(&'static str, String)>,
    /// Whether the site uses TLS and ACLs.
    pub(super) is_secure: bool,
    section: &'a Section,
    next_block: usize,
    /// The hosts whose servers have exited with an error. systemd would have restarted them until
    /// it reached its limit, and would refuse to start them before `reset-failed`.
    failed: Hosts,
}

impl<'a> Terminal<'a> {
    pub(super) fn new(site: Site, section: &'a Section, is_secure: bool) -> Terminal<'a> {
        let (variables, failed) = Default::default();
        Terminal { site, variables, is_secure, section, next_block: 0, failed }
    }

    /// Runs the next block on each of `hosts` in turn, and returns the output of the last run.
    /// `place` must match the block's first line, `# On PLACE`.
    pub(super) async fn run(&mut self, place: &str, hosts: &[usize]) -> Result<String> {
        let (block, mut last) = (self.take_block(place)?, String::new());
        for &host in hosts {
            let (has_succeeded, output) = self.execute(block, host).await?;
            ensure!(has_succeeded, "this block failed on host {host}:\n{block}\n{output}");
            last = output;
        }
        Ok(last)
    }

    /// Runs the next block, which must fail, on `host` and returns its output.
    pub(super) async fn run_failing(&mut self, place: &str, host: usize) -> Result<String> {
        let block = self.take_block(place)?;
        let (has_succeeded, output) = self.execute(block, host).await?;
        ensure!(!has_succeeded, "this block should fail on host {host}:\n{block}\n{output}");
        Ok(output)
    }

    /// Waits until `host` logs `message`, which the procedure must quote, in a line that also
    /// contains `remedy`.
    pub(super) async fn expect_log(
        &mut self,
        host: usize,
        message: &str,
        remedy: &str,
    ) -> Result<()> {
        self.expect_quoted(message)?;
        self.site.expect_log(host, &[message, remedy]).await
    }

    /// Fails unless the procedure quotes `message`.
    pub(super) fn expect_quoted(&self, message: &str) -> Result<()> {
        let is_quoted = self.section.prose.contains(&format!("`{message}`"));
        ensure!(is_quoted, "the procedure does not quote {message:?}");
        Ok(())
    }

    /// Waits until the server of `host` exits with an error that contains all `fragments`.
    pub(super) async fn expect_exit(&mut self, host: usize, fragments: &[&str]) -> Result<()> {
        let exit = || Ok(self.site.cluster.take_exit());
        let (id, reason) = wait_for(&format!("server {host} to exit"), TIMEOUT, exit).await?;
        let matches = id == host && fragments.iter().all(|fragment| reason.contains(fragment));
        ensure!(matches, "expected server {host} to report {fragments:?}; server {id}: {reason}");
        self.failed.insert(host);
        Ok(())
    }

    /// Checks that every block of the procedure has been run, and that the site is healthy.
    pub(super) async fn finish(mut self) -> Result<()> {
        if let Some(block) = self.section.blocks.get(self.next_block) {
            bail!("the test does not run this block:\n{block}");
        }
        let (running, members) = (self.site.running(), &self.site.members);
        ensure!(running == *members, "only {running:?} of the servers {members:?} are running");
        self.site.check().await
    }

    fn take_block(&mut self, place: &str) -> Result<&'a str> {
        let block = self.section.blocks.get(self.next_block);
        let block = block.filter(|block| block.starts_with(&format!("# On {place}\n")));
        self.next_block += 1;
        Ok(block.with_context(|| format!("block {} should run on {place}", self.next_block))?)
    }

    /// Runs `block` on `host`. Returns whether it succeeded, and its output.
    async fn execute(&mut self, block: &str, host: usize) -> Result<(bool, String)> {
        let log = self.site.path(&format!("block-{}-host-{host}.log", self.next_block));
        let mut command = self.shell_command(block, host)?;
        let file = File::create(&log)?;
        command.stdin(Stdio::piped()).stdout(file.try_clone()?).stderr(file).process_group(0);
        let mut shell = self.site.cluster.run_on(host, || Ok(Shell(command.spawn()?)))?;
        let mut input = shell.0.stdin.take().expect("stdin is piped");
        let (deadline, mut handled) = (Instant::now() + TIMEOUT, 0);
        loop {
            let status = shell.0.try_wait()?;
            let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
            if let Some(status) = status {
                return Ok((status.success(), output));
            }
            let lines = output.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
            if let Some(call) =
                lines.filter_map(|line| line.strip_prefix("@systemctl ")).nth(handled)
            {
                self.systemctl(call, host)?;
                handled += 1;
                input.write_all(b"\n")?;
            }
            self.site.cluster.check()?;
            ensure!(
                Instant::now() < deadline,
                "this block hangs on host {host}:\n{block}\n{output}"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns a shell that runs `block` with the variables and the function of the section
    /// "Before you start".
    fn shell_command(&self, block: &str, host: usize) -> Result<Command> {
        let (site, cluster) = (&self.site, &self.site.cluster);
        let bin = site.path("bin");
        if !bin.exists() {
            fs::create_dir(&bin)?;
            std::os::unix::fs::symlink(&cluster.program, bin.join("pinfold"))?;
        }
        let mut command = Command::new("bash");
        step::prepend_path(&mut command, &bin)
            .args(["-c", &format!("{PRELUDE}{}{block}", self.section.definitions)])
            .current_dir(cluster.dir(host))
            .env("TMPDIR", cluster.dir(host))
            .env("DATA", cluster.data_dir(host))
            .env("ID", host.to_string())
            .env("SAVED", cluster.dir(host).join("saved"))
            .env("BACKUP", site.path("backup"))
            .env("PINFOLD_HOSTS", cluster.hosts(site.members.iter().copied()))
            .envs(self.variables.iter().cloned());
        if self.is_secure {
            command.envs(security::variables(site, host));
        }
        Ok(command)
    }

    fn systemctl(&mut self, arguments: &str, host: usize) -> Result<()> {
        let cluster = &mut self.site.cluster;
        match arguments {
            "reset-failed pinfold" => _ = self.failed.remove(&host),
            "stop pinfold" | "disable --now pinfold" => cluster.stop([host]),
            "start pinfold" | "restart pinfold" if self.failed.contains(&host) => {
                bail!("the unit of host {host} has failed, and needs `systemctl reset-failed`");
            }
            "start pinfold" if cluster.is_running(host) => {}
            "start pinfold" | "restart pinfold" => {
                cluster.stop([host]);
                cluster.start(host)?;
            }
            _ => bail!("the test does not know `systemctl {arguments}`"),
        }
        Ok(())
    }
}
