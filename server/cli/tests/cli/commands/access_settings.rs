//! Tests of what `serve` reports about settings that would admit more clients than they promise.

use std::fs;
use std::process::Command;

use pinfold_testkit::certificates::{Authority, write};
use pinfold_testkit::{ServerProcess, free_port};
use tempfile::TempDir;

const REVOCATION: &str = "-Dcom.sun.net.ssl.checkRevocation=true";

/// A directory with a key store, in which a server is started.
struct Host(TempDir);

impl Host {
    fn new() -> Host {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), "server.pem", &Authority::new("CA").issue("server").pem());
        Host(dir)
    }

    /// Returns the command for a server with `settings` in its zoo.cfg.
    fn command(&self, settings: &str, jvm_flags: &str) -> Command {
        let common = "dataDir=data\nadmin.enableServer=false\nssl.keyStore.location=server.pem\n\
                      ssl.trustStore.location=server.pem";
        write(self.0.path(), "zoo.cfg", &format!("{common}\n{settings}"));
        let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
        command.args(["serve", "--config=zoo.cfg", "--listen=127.0.0.1:0"]);
        command.current_dir(&self.0).env("JVMFLAGS", jvm_flags).env_remove("PINFOLD_LOG");
        command
    }

    /// Starts the server and stops it again. Returns its log, as an error if it has not served.
    fn run(&self, command: &mut Command) -> Result<String, String> {
        let log = tempfile::NamedTempFile::new().unwrap();
        let server = ServerProcess::serve(command.stderr(log.reopen().unwrap()));
        let has_served = server.is_ok();
        if let Ok(mut server) = server {
            // A graceful stop flushes the log.
            server.signal(rustix::process::Signal::TERM).unwrap();
            server.wait().unwrap();
        }
        let log = fs::read_to_string(log).unwrap();
        if has_served { Ok(log) } else { Err(log) }
    }

    fn start(&self, settings: &str, jvm_flags: &str) -> Result<String, String> {
        self.run(&mut self.command(settings, jvm_flags))
    }
}

/// Returns a `server.N` line with a secure client address.
fn secure_line(id: u64) -> String {
    let [peer, election, secure] = [(); 3].map(|()| free_port());
    format!("server.{id}=127.0.0.1:{peer}:{election};;127.0.0.1:{secure}\n")
}

#[test]
fn new_server_with_the_revocation_flag_stops_before_it_creates_a_file() {
    let host = Host::new();
    let audit = "audit.enable=true\npinfold.auditFile=audit.log\n";
    let alone = format!("{audit}{}", secure_line(1));
    let member = format!("{alone}{}", secure_line(2));
    let refused = |command: &mut Command| {
        let error = host.run(command).unwrap_err();
        assert!(error.contains("checkRevocation") && error.contains("ssl.crl=false"), "{error}");
        assert_eq!(fs::read_dir(&host.0).unwrap().count(), 2, "{command:?} created a file");
    };
    refused(&mut host.command(&alone, REVOCATION));
    refused(host.command(&alone, "").arg(REVOCATION));
    refused(host.command(&member, REVOCATION).arg("--pod-name=pinfold-1"));
    refused(host.command(&member, REVOCATION).env("ZOO_MY_ID", "2"));
}

#[test]
fn revocation_flag_also_stops_a_server_with_data_unless_it_verifies_no_certificate() {
    let host = Host::new();
    let line = secure_line(1);
    host.start(&format!("{line}ssl.crl=false"), REVOCATION).unwrap();
    host.start(&format!("{line}ssl.clientAuth=none"), REVOCATION).unwrap();
    let error = host.start(&line, REVOCATION).unwrap_err();
    assert!(error.contains("JVMFLAGS") && error.contains("set ssl.crl=false"), "{error}");
}

#[test]
fn misspelt_protection_stops_the_server_before_it_creates_a_file() {
    let host = Host::new();
    let members = format!("{}{}", secure_line(1), secure_line(2));
    for (line, remedy) in [
        ("sessionRequireClientSASLAuth=yes", "exactly true or false"),
        ("sessionRequireClientSaslAuth=true", "write sessionRequireClientSASLAuth"),
    ] {
        let mut member = host.command(&format!("{line}\n{members}"), "");
        for command in [&mut host.command(line, ""), member.arg("--pod-name=pinfold-1")] {
            let error = host.run(command).unwrap_err();
            assert!(error.contains("zoo.cfg, line 5") && error.contains(remedy), "{error}");
            assert_eq!(fs::read_dir(&host.0).unwrap().count(), 2, "{command:?} created a file");
        }
    }
}

#[test]
fn pasted_key_is_refused_and_not_logged() {
    let host = Host::new();
    let key = "-----BEGIN EC PRIVATE KEY-----\nhunter2\n-----END EC PRIVATE KEY-----";
    let error = host.start(&format!("ssl.quorum.keyStore.location={key}"), "").unwrap_err();
    assert!(error.contains("zoo.cfg: line 5 contains a private key"), "{error}");
    assert!(!error.contains("hunter2"), "{error}");
    host.start("# The file starts with -----BEGIN PRIVATE KEY-----", "").unwrap();
}

#[test]
fn acls_are_off_only_with_a_spelling_that_zookeeper_reads() {
    let host = Host::new();
    for (settings, jvm_flags, is_off, is_ignored) in [
        ("skipACL=yes", "", true, false),
        ("", "-Dzookeeper.skipACL=yes", true, false),
        ("zookeeper.skipACL=yes", "", false, true),
        ("", "-DskipACL=yes", false, true),
        ("zookeeper.skipACL=no", "-Dzookeeper.skipACL=yes", false, false),
    ] {
        let log = host.start(settings, jvm_flags).unwrap();
        assert_eq!(log.contains("skipACL=yes: ACLs are off"), is_off, "{log}");
        assert_eq!(log.contains("skipACL=yes, as ZooKeeper does"), is_ignored, "{log}");
    }
}

#[test]
fn server_opens_only_the_client_ports_that_are_named() {
    let host = Host::new();
    let serve = |options: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
        command.arg("serve").args(options).current_dir(&host.0);
        command
    };
    write(host.0.path(), "zoo.cfg", "dataDir=data\nadmin.enableServer=false");
    let error = host.run(&mut serve(&["--config=zoo.cfg"])).unwrap_err();
    assert!(error.contains("zoo.cfg: clientPort is not set"), "{error}");
    assert!(!host.0.path().join("data").exists());

    let port = free_port();
    let secure = format!("--listen-secure=127.0.0.1:{port}");
    for options in [
        ["--config=zoo.cfg", "-DclientPortAddress=127.0.0.1", &format!("-DclientPort={port}")],
        [&secure, "-Dssl.keyStore.location=server.pem", "-Dssl.clientAuth=none"],
    ] {
        // A server announces its plaintext port if it has one.
        let server = ServerProcess::serve(&mut serve(&options)).unwrap();
        assert_eq!(server.address(), format!("127.0.0.1:{port}"));
    }
}
