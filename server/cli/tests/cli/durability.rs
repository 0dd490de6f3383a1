//! Tests of `pinfold serve`: startup errors, configuration, shutdown, and durability across kills.

mod denied;
mod limits;

use std::path::Path;
use std::process::{Command, Output, Stdio};

use pinfold_proto::OpCode;
use pinfold_server::Server;
use pinfold_storage::{Marked, OsFileSystem};
use pinfold_testkit::wire::{create, handshake, set};
use pinfold_testkit::{RawClient, ServerProcess, ask, free_port, wait_for};
use rustix::process::Signal;

fn serve(directory: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    command.args(["serve", "--listen", "127.0.0.1:0", "--data-dir"]).arg(directory);
    command.env("PINFOLD_LOG", "warn");
    command
}

/// Starts a `pinfold serve` command with its log discarded, and waits until it serves.
fn start(mut command: Command) -> ServerProcess {
    ServerProcess::serve(command.stderr(Stdio::null())).unwrap()
}

/// Returns a pipe whose read end is already closed.
fn closed_pipe() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    writer.into()
}

fn expect_failure(mut command: Command) -> String {
    let Output { status, stdout, stderr } = command.output().unwrap();
    assert_eq!(status.code(), Some(1));
    assert!(stdout.is_empty());
    String::from_utf8(stderr).unwrap()
}

#[test]
fn acknowledged_writes_survive_sigkill() {
    let directory = tempfile::tempdir().unwrap();
    let mut acknowledged = 0;
    let mut ephemerals = None;
    for round in 0..6 {
        let mut command = serve(directory.path());
        command.args(["-Dzookeeper.snapCount=300", "-DmaxSessionTimeout=600000"]);
        let mut program = start(command);
        // The owner of `/alive` sends no pings, so its session must outlast a whole round.
        let mut client = RawClient::open(program.address(), &handshake(600_000)).unwrap();
        if round == 0 {
            client.create("/n", "");
            client.create_mode("/alive", 1);
        } else {
            let found = client.stat("/n").num_children;
            assert!(found >= acknowledged, "round {round}: {found} of {acknowledged}");
            for number in 0..acknowledged {
                assert_eq!(client.get(&format!("/n/{number}"), false).0.unwrap(), "v");
            }
            acknowledged = found;
        }
        let owner: RawClient = match &ephemerals {
            None => client.attach(program.address()).unwrap(),
            Some(owner) => RawClient::attach(owner, program.address()).unwrap(),
        };
        assert_ne!(owner.id(), 0, "round {round}");
        let mut client = RawClient::connect(program.address());
        assert_eq!(client.stat("/alive").ephemeral_owner, owner.id());
        ephemerals = Some(owner);
        let target = acknowledged + 150 + 37 * round;
        for number in acknowledged..target + 64 {
            client.send(OpCode::Create, &create(&format!("/n/{number}"), "v", 0));
        }
        while acknowledged < target {
            assert_eq!(client.reply().unwrap().err, 0);
            acknowledged += 1;
        }
        program.kill();
    }
}

#[test]
fn server_exits_cleanly_on_sigterm_and_sigint() {
    let directory = tempfile::tempdir().unwrap();
    for (path, signal) in [("/term", Signal::TERM), ("/int", Signal::INT)] {
        let mut program = start(serve(directory.path()));
        let mut client = RawClient::connect(program.address());
        client.create(path, "");
        program.signal(signal).unwrap();
        assert!(program.wait().unwrap().success());
        assert!(client.frame().is_none());
    }
    let program = start(serve(directory.path()));
    assert_eq!(RawClient::connect(program.address()).stat("/").num_children, 3);
}

#[test]
fn server_runs_with_a_closed_stderr() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = serve(directory.path());
    command.env("PINFOLD_LOG", "debug").stderr(closed_pipe());
    let mut program = ServerProcess::serve(&mut command).unwrap();
    RawClient::connect(program.address()).create("/n", "");
    program.signal(Signal::TERM).unwrap();
    assert!(program.wait().unwrap().success());
    let mut command = serve(&directory.path().join("pinfold.id"));
    assert_eq!(command.stderr(closed_pipe()).status().unwrap().code(), Some(1));
}

#[test]
fn data_directory_may_contain_configuration_files() {
    let directory = tempfile::tempdir().unwrap();
    for name in ["zoo.cfg", "zoo.cfg.dynamic.100000000", "myid", "zookeeper_server.pid"] {
        std::fs::write(directory.path().join(name), "1").unwrap();
    }
    let program = start(serve(directory.path()));
    assert_eq!(RawClient::connect(program.address()).stat("/").num_children, 1);
}

#[test]
fn log_is_written_to_data_log_dir() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("zk");
    for path in ["logs", "conf", "lost+found"] {
        std::fs::create_dir_all(data.join(path)).unwrap();
    }
    let data_dir = data.display();
    let file = directory.path().join("zoo.cfg");
    let text = format!("dataDir={data_dir}\ndataLogDir={data_dir}/logs\ntickTime=1000\n");
    std::fs::write(&file, text).unwrap();
    for round in 0..2 {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
        command.args(["serve", "--listen", "127.0.0.1:0", "-D4lw.commands.whitelist=*"]);
        command.arg("--config").arg(&file).env("JVMFLAGS", "-Dzookeeper.tickTime=77");
        let program = start(command);
        let output = ask(program.address(), "conf");
        for line in [format!("dataLogDir={data_dir}/logs/log\n"), "tickTime=1000\n".to_owned()] {
            assert!(output.contains(&line), "{output}");
        }
        let mut client = RawClient::connect(program.address());
        assert_eq!(client.stat("/").num_children, 1 + round);
        client.create(&format!("/n{round}"), "");
    }
    assert!(!data.join("log").exists());
}

#[test]
fn server_id_is_read_from_the_overriding_data_directory() {
    let directory = tempfile::tempdir().unwrap();
    let old = directory.path().join("old");
    let new = directory.path().join("new");
    for (path, number) in [(&old, "1"), (&new, "2")] {
        std::fs::create_dir(path).unwrap();
        std::fs::write(path.join("myid"), number).unwrap();
    }
    let file = directory.path().join("zoo.cfg");
    let line = "server.2=127.0.0.1:2888:3888;127.0.0.1:0";
    std::fs::write(&file, format!("dataDir={}\n{line}\n", old.display())).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    command.args(["serve", "--config"]).arg(file).arg("--data-dir").arg(new);
    let program = start(command);
    assert!(program.address().starts_with("127.0.0.1:"), "{}", program.address());
    assert_eq!(RawClient::connect(program.address()).stat("/").num_children, 1);
}

#[test]
fn exposed_server_has_stricter_defaults_than_loopback() {
    let directory = tempfile::tempdir().unwrap();
    let conf = |listen: &str, flags: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
        command.args(["serve", "--listen", listen, "--data-dir"]).arg(directory.path()).args(flags);
        let program = start(command);
        let port = program.address().rsplit(':').next().unwrap();
        ask(&format!("127.0.0.1:{port}"), "conf")
    };
    assert!(conf("127.0.0.1:0", &[]).contains("maxClientCnxns=0\n"));
    assert!(conf("0.0.0.0:0", &[]).contains("not in the whitelist"));
    let output = conf("0.0.0.0:0", &["-D4lw.commands.whitelist=*"]);
    assert!(output.contains("maxClientCnxns=60\n"), "{output}");
}

#[test]
fn startup_errors_name_their_cause() {
    let directory = tempfile::tempdir().unwrap();
    let program = start(serve(&directory.path().join("mine")));
    let mut taken_port = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    taken_port.args(["serve", "--listen", program.address(), "--data-dir"]);
    taken_port.arg(directory.path().join("other"));
    let text = expect_failure(taken_port);
    assert!(text.contains(program.address()) && text.contains("in use"), "{text}");
    let text = expect_failure(serve(&directory.path().join("mine")));
    assert!(text.contains("mine") && text.contains("in use by another process"), "{text}");
    let foreign = directory.path().join("foreign");
    std::fs::create_dir_all(foreign.join("version-2")).unwrap();
    std::fs::write(foreign.join("version-2/log.1"), "").unwrap();
    let text = expect_failure(serve(&foreign));
    assert!(text.contains("foreign") && text.contains("not a Pinfold"), "{text}");
    let file = directory.path().join("file");
    std::fs::write(&file, "x").unwrap();
    assert!(expect_failure(serve(&file)).contains("file"));
    let config = directory.path().join("zoo.cfg");
    std::fs::write(&config, "tickTime=soon\n").unwrap();
    let mut command = serve(&directory.path().join("other"));
    command.arg("--config").arg(&config);
    let text = expect_failure(command);
    assert!(text.contains("zoo.cfg, line 1") && text.contains("tickTime"), "{text}");
    for (text, key) in
        [("datadir=x\n", "dataDir"), ("dataDir=x\nclientPortAddress=::1\n", "clientPort")]
    {
        std::fs::write(&config, text).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
        command.args(["serve", "--config"]).arg(&config).current_dir(&directory);
        let output = expect_failure(command);
        assert!(output.contains("zoo.cfg, line") && output.contains(key), "{output}");
    }
}

#[test]
fn damaged_log_prevents_startup_and_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::builder().data_dir(directory.path().join("d")).start().unwrap();
    let mut client = RawClient::connect(&server.address());
    client.create("/a", &"v".repeat(1000));
    for round in 0..20 {
        client.call(OpCode::SetData, &set("/a", &"w".repeat(1000), round));
    }
    server.stop().unwrap();
    let log = std::fs::read_dir(directory.path().join("d/log")).unwrap().next().unwrap().unwrap();
    let mut bytes = std::fs::read(log.path()).unwrap();
    bytes[5000] ^= 0x40;
    std::fs::write(log.path(), &bytes).unwrap();
    let text = expect_failure(serve(&directory.path().join("d")));
    let name = log.file_name().into_string().unwrap();
    assert!(text.contains(&name) && text.contains("offset"), "{text}");
}

#[test]
fn zeroed_end_of_the_log_is_damage_after_sigkill() {
    let directory = tempfile::tempdir().unwrap();
    let mut program = start(serve(directory.path()));
    let synced = || Marked::read(&OsFileSystem, directory.path()).unwrap().synced;
    let mut client = RawClient::connect(program.address());
    let before = synced();
    for number in 0..50 {
        client.create(&format!("/n{number}"), &"v".repeat(200));
    }
    wait_for(|| match synced() {
        mark if mark < before + 50 => Err(format!("the sync mark stays at {mark}")),
        _ => Ok(()),
    });
    program.kill();
    let log = directory.path().join("log/0000000000000001.log");
    let mut bytes = std::fs::read(&log).unwrap();
    bytes[8192..].fill(0);
    std::fs::write(&log, &bytes).unwrap();

    let text = expect_failure(serve(directory.path()));
    assert!(text.contains("0000000000000001.log is damaged"), "{text}");
    assert!(std::fs::read(&log).unwrap() == bytes, "the server has changed the damaged log");
    let mut verify = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    let verified = verify.args(["log", "verify"]).arg(directory.path()).output().unwrap();
    let text = String::from_utf8(verified.stderr).unwrap();
    assert_eq!(verified.status.code(), Some(1), "{text}");
    assert!(text.contains("but the server had synced record"), "{text}");
}

#[test]
fn state_survives_restarts_with_frequent_snapshots() {
    let directory = tempfile::tempdir().unwrap();
    let mut config = pinfold_server::Config {
        listen: "127.0.0.1:0".into(),
        data_dir: directory.path().join("d"),
        snapshot_every: 100,
        ..pinfold_server::Config::default()
    };
    for round in 0..3 {
        let server = Server::builder().config(config.clone()).start().unwrap();
        let mut client = RawClient::connect(&server.address());
        if round == 0 {
            client.create("/s", "");
        }
        assert_eq!(client.stat("/s").version, 500 * round);
        for number in 0..500 {
            client.set("/s", &number.to_string());
        }
        let kept = client.stat("/s");
        client.create_mode("/s/e-", 3);
        server.stop().unwrap();
        let snapshots = std::fs::read_dir(directory.path().join("d/snapshots")).unwrap().count();
        assert!((1..=4).contains(&snapshots), "{snapshots}");
        config.snapshot_every = 50;
        assert_eq!(kept.version, 500 * (round + 1));
    }
}

#[test]
fn snapshot_retention_follows_autopurge_settings() {
    let directory = tempfile::tempdir().unwrap();
    let after = |name: &str, value: &str| {
        let builder = Server::builder().data_dir(directory.path().join("d"));
        let builder = builder.property("snapCount", "20").unwrap();
        let server = builder.property(name, value).unwrap().start().unwrap();
        let mut client = RawClient::connect(&server.address());
        let before = client.stat("/").num_children;
        for number in 0..400 {
            client.create(&format!("/{name}-{number}"), "");
        }
        server.stop().unwrap();
        (before, std::fs::read_dir(directory.path().join("d/snapshots")).unwrap().count())
    };
    assert_eq!(after("autopurge.snapRetainCount", "5"), (1, 5));
    let (before, kept) = after("autopurge.purgeInterval", "0");
    assert!(before == 401 && kept > 5, "{before} {kept}");
    assert_eq!(after("tickTime", "2000"), (801, 3));
}

#[test]
fn failed_hand_over_reports_the_reason() {
    let hand_over = |address: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
        command.args(["hand-over", address]);
        expect_failure(command)
    };
    let directory = tempfile::tempdir().unwrap();
    let mut command = serve(directory.path());
    command.arg("-D4lw.commands.whitelist=hand");
    let standalone = start(command);
    assert!(hand_over(standalone.address()).contains("no other server could take over"));
    let directory = tempfile::tempdir().unwrap();
    let program = start(serve(directory.path()));
    assert!(hand_over(program.address()).contains("not in the whitelist"));
    drop(program);
    let unused = format!("127.0.0.1:{}", free_port());
    assert!(hand_over(&unused).contains(&unused));
}

#[test]
fn serve_help_lists_the_main_options() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    let output = command.args(["serve", "--help"]).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    for word in ["--listen", "--data-dir", "--config", "-D", "127.0.0.1:2181", "zoo.cfg"] {
        assert!(text.contains(word), "{word} is missing in {text}");
    }
}
