//! Tests of ensembles whose `server.N` lines end with ZooKeeper 3.10's secure client address.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::thread;

use pinfold_server::{Config, Server};
use pinfold_testkit::certificates::{Authority, write};
use pinfold_testkit::{free_port, wait_until};
use tempfile::TempDir;

use super::text;

/// The files of three servers, each of which has a directory that is named after its ID.
struct Files {
    root: TempDir,
    /// The `server.N` lines.
    lines: Vec<String>,
    /// The address at which a client reaches each server's TLS port.
    secure_addresses: Vec<String>,
    /// Each server's zoo.cfg without its members.
    templates: Vec<String>,
}

impl Files {
    /// Writes the files. In each of `forms`, `PEERS`, `PLAIN` and `TLS` stand for free ports.
    fn new(forms: [&str; 3], is_dynamic: bool) -> Files {
        let root = tempfile::tempdir().unwrap();
        let authority = Authority::new("CA");
        let key_store = write(root.path(), "server.pem", &authority.issue("server").pem());
        write(root.path(), "ca.pem", &authority.pem);

        let (mut lines, mut secure_addresses) = (Vec::new(), Vec::new());
        for (id, form) in (1..).zip(forms) {
            let [peer, election, plain, tls] = [(); 4].map(|()| free_port().to_string());
            let value = form.replace("PEERS", &format!("{peer}:{election}"));
            lines.push(format!(
                "server.{id}={}",
                value.replace("PLAIN", &plain).replace("TLS", &tls)
            ));
            let host = if form.ends_with("[::1]:TLS") { "[::1]" } else { "localhost" };
            secure_addresses.push(format!("{host}:{tls}"));
        }

        let mut templates = Vec::new();
        for id in ["1", "2", "3"] {
            let dir = root.path().join(id);
            fs::create_dir_all(dir.join("data")).unwrap();
            write(&dir, "data/myid", id);
            let mut members = lines.join("\n");
            if is_dynamic {
                members =
                    format!("dynamicConfigFile={}", write(&dir, "members", &members).display());
            }
            let settings = format!(
                "dataDir={}/data\ntickTime=500\nreconfigEnabled=true\nskipACL=yes\n\
                 admin.enableServer=false\nssl.clientAuth=none\nssl.keyStore.location={}\n",
                dir.display(),
                key_store.display()
            );
            write(&dir, "zoo.cfg", &format!("{settings}{members}"));
            templates.push(settings);
        }
        Files { root, lines, secure_addresses, templates }
    }

    fn zoo_cfg(&self, index: usize) -> PathBuf {
        self.root.path().join(format!("{}/zoo.cfg", index + 1))
    }

    fn start(&self) -> [Server; 3] {
        let starting = [0, 1, 2].map(|index| {
            let config = Config::read(&self.zoo_cfg(index)).unwrap();
            thread::spawn(|| Server::builder().config(config).start().unwrap())
        });
        starting.map(|thread| thread.join().unwrap())
    }

    /// Runs a command on the TLS port of a server.
    fn run(&self, index: usize, args: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
        command.args(args).args(["--hosts", &self.secure_addresses[index]]);
        command.args(["--connect-timeout=60s", "--tls-server-name=localhost", "--tls-ca"]);
        command.arg(self.root.path().join("ca.pem")).output().unwrap()
    }

    /// Waits until every zoo.cfg points to a dynamic file whose version starts with `version`.
    fn wait_for_rewrite(&self, version: &str) {
        let name = format!("zoo.cfg.dynamic.{version}");
        for index in 0..3 {
            wait_until(&format!("server {} has rewritten its files", index + 1), || {
                fs::read_to_string(self.zoo_cfg(index)).unwrap().contains(&name)
            });
        }
    }

    /// Writes each zoo.cfg from its template, and keeps only the `dynamicConfigFile` line.
    fn regenerate(&self) {
        for (index, template) in self.templates.iter().enumerate() {
            let current = fs::read_to_string(self.zoo_cfg(index)).unwrap();
            let pointer = current.lines().find(|line| line.starts_with("dynamicConfigFile="));
            fs::write(self.zoo_cfg(index), format!("{template}{}", pointer.unwrap())).unwrap();
        }
    }

    fn assert_all_serve_tls(&self) {
        for index in 0..3 {
            let output = self.run(index, &["get", "/zookeeper/config"]);
            assert!(output.status.success(), "{output:?}");
            let port = self.secure_addresses[index].rsplit(':').next().unwrap();
            assert!(!text(&output.stdout).contains(port), "{output:?}");
        }
    }
}

fn serves_tls_after_a_reconfig_and_a_restart(forms: [&str; 3], is_dynamic: bool) {
    let files = Files::new(forms, is_dynamic);
    let servers = files.start();
    files.assert_all_serve_tls();
    for (server, form) in servers.iter().zip(forms) {
        assert_eq!(server.secure_address() == Some(&server.address()), form.contains(";;"));
    }

    let refused = files.run(0, &["reconfig", "--members", &files.lines.join(",")]);
    let reason = text(&refused.stderr);
    assert!(reason.contains("BAD_ARGUMENTS") && reason.contains("secureClientPort"), "{refused:?}");

    let (first, _) = files.lines[0].rsplit_once(';').unwrap();
    let changed = files.run(0, &["reconfig", "--add", first]);
    assert!(changed.status.success(), "{changed:?}");
    let version = text(&changed.stdout).trim_end().rsplit_once("version=").unwrap().1;
    files.wait_for_rewrite(version);
    files.assert_all_serve_tls();

    let addresses = servers.each_ref().map(Server::address);
    drop(servers);
    files.regenerate();
    let restarted = files.start();
    files.assert_all_serve_tls();
    assert_eq!(restarted.each_ref().map(Server::address), addresses);
}

#[test]
fn ports_in_zoo_cfg_stay_open() {
    serves_tls_after_a_reconfig_and_a_restart(["127.0.0.1:PEERS;PLAIN;TLS"; 3], false);
}

#[test]
fn addresses_in_a_dynamic_file_stay_open() {
    let last = match TcpListener::bind("[::1]:0") {
        Ok(_) => "[::1]:PEERS:participant;[::1]:PLAIN;[::1]:TLS",
        Err(_) => "127.0.0.1:PEERS:participant;127.0.0.1:PLAIN;127.0.0.1:TLS",
    };
    let first = "localhost:PEERS:participant;localhost:PLAIN;localhost:TLS";
    serves_tls_after_a_reconfig_and_a_restart([first, "127.0.0.1:PEERS;;TLS", last], true);
}

#[test]
fn tls_only_ensemble_serves_only_tls_after_zoo_cfg_is_regenerated() {
    let voter = "127.0.0.1:PEERS;;127.0.0.1:TLS";
    let files = Files::new([voter, voter, "127.0.0.1:PEERS:observer;;127.0.0.1:TLS"], true);
    for _ in 0..3 {
        let servers = files.start();
        files.assert_all_serve_tls();
        for server in &servers {
            assert_eq!(server.secure_address(), Some(&*server.address()));
        }
        files.wait_for_rewrite("");
        drop(servers);
        files.regenerate();
    }
}

#[test]
fn liveness_check_finds_an_observer_that_only_accepts_tls() {
    let voter = "127.0.0.1:PEERS;PLAIN;TLS";
    let files = Files::new([voter, voter, "127.0.0.1:PEERS:observer;;127.0.0.1:TLS"], false);
    // Without a rewrite, only the line names the port.
    for index in 0..3 {
        let settings = fs::read_to_string(files.zoo_cfg(index)).unwrap();
        fs::write(files.zoo_cfg(index), settings.replace("reconfigEnabled=true", "")).unwrap();
    }
    let _servers = files.start();
    files.assert_all_serve_tls();
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    command.args(["serve", "--check-live", "--config"]).arg(files.zoo_cfg(2));
    let output = command.env_remove("PINFOLD_HOSTS").output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
