//! Runs Pinfold, Apache ZooKeeper or any other server as a child process.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::{ask, free_port};

/// Maximum time that a server may take to start serving.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The `superDigest` setting for the credentials `super:admin`.
pub const SUPER_DIGEST: &str = "super:xQJmxLMiHGwaqBvst5y6rkB6HQs=";

/// A running server process. Dropping the value kills the process.
#[derive(Debug)]
pub struct ServerProcess {
    child: Child,
    address: String,
    /// The log file and its length in bytes when the process started.
    log: Option<(PathBuf, usize)>,
}

impl ServerProcess {
    /// Spawns a server that will listen on `address`, and appends its output to the file `log`.
    ///
    /// Returns without waiting for the server to accept connections.
    pub fn spawn(command: &mut Command, address: &str, log: &Path) -> Result<ServerProcess> {
        let file = File::options().create(true).append(true).open(log);
        let file = file.with_context(|| format!("cannot open {}", log.display()))?;
        let log = Some((log.to_owned(), file.metadata()?.len() as usize));
        let child = spawn(command.stdout(file.try_clone()?).stderr(file))?;
        Ok(ServerProcess { child, address: address.to_owned(), log })
    }

    /// Spawns a `pinfold serve` command and waits for the line that reports its address.
    pub fn serve(command: &mut Command) -> Result<ServerProcess> {
        let mut child = spawn(command.stdout(Stdio::piped()))?;
        let mut lines = BufReader::new(child.stdout.take().expect("stdout is piped")).lines();
        while let Some(Ok(line)) = lines.next() {
            if let Some(address) = line.strip_prefix("pinfold: serving on ") {
                let address = address.trim().to_owned();
                // Keep reading the server's output. The server would block if the pipe filled up.
                std::thread::spawn(move || lines.for_each(drop));
                return Ok(ServerProcess { child, address, log: None });
            }
        }
        bail!("pinfold serve exited before it served requests ({})", child.wait()?)
    }

    /// Starts `pinfold serve` on loopback and waits until it serves. Port 0 picks a free port.
    pub fn pinfold(binary: &Path, data_dir: &Path, port: u16) -> Result<ServerProcess> {
        ServerProcess::pinfold_with(binary, data_dir, port, &[], Stdio::inherit())
    }

    /// Like [`ServerProcess::pinfold`], with extra arguments and a destination for the log.
    pub fn pinfold_with(
        binary: &Path,
        data_dir: &Path,
        port: u16,
        arguments: &[OsString],
        log: Stdio,
    ) -> Result<ServerProcess> {
        let mut command = Command::new(binary);
        command.args(["serve", "--listen", &format!("127.0.0.1:{port}"), "--data-dir"]);
        ServerProcess::serve(command.arg(data_dir).args(arguments).stderr(log))
    }

    /// Starts Apache ZooKeeper from a directory of jars and waits until it serves.
    ///
    /// The server keeps its files in `dir`. All four-letter words, container and TTL znodes, and
    /// quotas are enabled, and the super user is `super:admin`. Port 0 picks a free port.
    pub fn zookeeper(jars: &Path, dir: &Path, port: u16) -> Result<ServerProcess> {
        ServerProcess::zookeeper_with(jars, dir, port, "", &[])
    }

    /// Like [`ServerProcess::zookeeper`], with extra zoo.cfg lines and JVM arguments.
    pub fn zookeeper_with(
        jars: &Path,
        dir: &Path,
        port: u16,
        settings: &str,
        jvm_arguments: &[OsString],
    ) -> Result<ServerProcess> {
        let port = if port == 0 { free_port() } else { port };
        let config = write_zookeeper_config(dir, port, settings)
            .with_context(|| format!("cannot write zoo.cfg in {}", dir.display()))?;
        let mut command = crate::java();
        command
            .args(["-Xmx512m", "-cp", &format!("{}/*", jars.display())])
            .arg("-Dzookeeper.extendedTypesEnabled=true")
            .arg("-Dzookeeper.enforceQuota=true")
            .arg(format!("-Dzookeeper.DigestAuthenticationProvider.superDigest={SUPER_DIGEST}"))
            .args(jvm_arguments)
            .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain")
            .arg(config);
        let address = format!("127.0.0.1:{port}");
        let mut server = ServerProcess::spawn(&mut command, &address, &dir.join("server.log"))?;
        // `ruok` is not enough: ZooKeeper replies `imok` before it serves requests.
        server.wait_until(|server| server.ask("isro").is_some_and(|reply| reply == "rw"))?;
        Ok(server)
    }

    /// Polls `is_ready` until it returns `true`.
    ///
    /// # Errors
    /// Returns an error with the server's log if the process exits or 60 seconds pass first.
    pub fn wait_until(&mut self, mut is_ready: impl FnMut(&ServerProcess) -> bool) -> Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        while !is_ready(self) {
            if let Some(status) = self.try_wait()? {
                bail!("the server at {} exited ({status}):\n{}", self.address, self.log());
            }
            if Instant::now() > deadline {
                bail!("the server at {} did not become ready:\n{}", self.address, self.log());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// Sends a four-letter word. Returns `None` if the server does not reply within 2 seconds.
    pub fn ask(&self, word: &str) -> Option<String> {
        ask(&self.address, word, Duration::from_secs(2)).ok()
    }

    /// Returns the client address as `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the process ID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the output of this process. The output is read from the log file that was passed to
    /// [`ServerProcess::spawn`].
    pub fn log(&self) -> String {
        let Some((path, start)) = &self.log else { return String::new() };
        let log = fs::read(path).unwrap_or_default();
        String::from_utf8_lossy(log.get(*start..).unwrap_or_default()).into_owned()
    }

    /// Sends a signal to the process. Does nothing if the process has exited.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        // Do not signal a process that has been reaped. Its ID may already belong to another
        // process.
        if self.try_wait()?.is_none() {
            kill_process(Pid::from_child(&self.child), signal)
                .context("cannot signal the server")?;
        }
        Ok(())
    }

    /// Returns the exit status, or `None` if the process is still running.
    pub fn try_wait(&mut self) -> Result<Option<ExitStatus>> {
        self.child.try_wait().context("cannot check whether the server has exited")
    }

    /// Waits for the process to exit.
    pub fn wait(&mut self) -> Result<ExitStatus> {
        self.child.wait().context("cannot wait for the server")
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) {
        // Errors are ignored because the process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

fn spawn(command: &mut Command) -> Result<Child> {
    let child = command.stdin(Stdio::null()).spawn();
    child.with_context(|| format!("cannot start {}", command.get_program().display()))
}

fn write_zookeeper_config(dir: &Path, port: u16, settings: &str) -> std::io::Result<PathBuf> {
    fs::create_dir_all(dir.join("data"))?;
    let path = dir.join("zoo.cfg");
    let text = format!(
        "tickTime=2000\ndataDir={}/data\nclientPort={port}\nclientPortAddress=127.0.0.1\n\
         admin.enableServer=false\n4lw.commands.whitelist=*\nmaxClientCnxns=0\n\
         extendedTypesEnabled=true\n{settings}",
        dir.display()
    );
    fs::write(&path, text)?;
    Ok(path)
}
