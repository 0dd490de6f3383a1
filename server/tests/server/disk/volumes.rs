//! Tests of directories that are absent, replaced or overwritten, which is not damage.
//!
//! A server sees a mounted or detached volume as another directory at the same path, so these tests
//! rename directories.

use std::fs;
use std::net::TcpStream;
use std::path::Path;

use pinfold_server::{Builder, Server};
use pinfold_testkit::{RawClient, wait_until};

use super::repair::{SEGMENT, contents, ensemble, is_serving, standalone, truncate};

fn builder(data: &Path, logs: &Path) -> Builder {
    Server::builder().data_dir(data).property("dataLogDir", logs.to_str().unwrap()).unwrap()
}

/// Creates the znode `path`, and stops the server.
fn write(server: Server, path: &str) {
    RawClient::connect(&server.address()).create(path, "");
    server.stop().unwrap();
}

/// Waits until `server` stops by itself, and returns the error.
fn failure(server: Server) -> String {
    wait_until("the server stops", || TcpStream::connect(server.address()).is_err());
    server.stop().unwrap_err().to_string()
}

#[test]
fn running_server_stops_and_changes_nothing_if_a_directory_is_replaced() {
    for name in ["data", "logs"] {
        for replacement in ["other", "empty"] {
            let root = tempfile::tempdir().unwrap();
            let [own, other, empty] = ["own", "other", "empty"].map(|name| root.path().join(name));
            let start = |dir: &Path| builder(&dir.join("data"), &dir.join("logs")).start().unwrap();
            write(start(&other), "/other");
            fs::create_dir_all(empty.join(name)).unwrap();
            let server = start(&own);
            RawClient::connect(&server.address()).create("/own", "");

            let path = own.join(name);
            let hidden = root.path().join("hidden");
            let source = root.path().join(replacement).join(name);
            let before: Vec<_> = contents(&source).into_values().collect();
            fs::rename(&path, &hidden).and_then(|()| fs::rename(&source, &path)).unwrap();
            let error = failure(server);
            assert!(error.contains(&format!("{} has ", path.display())), "{error}");
            // A repair that cannot proceed logs the same text, and then a restart loses data.
            assert!(!error.contains("restart"), "{error}");
            assert!(contents(&path).into_values().eq(before), "{name} {replacement}");

            fs::rename(&path, &source).and_then(|()| fs::rename(&hidden, &path)).unwrap();
            RawClient::connect(&start(&own).address()).stat("/own");
        }
    }
}

// On macOS, the link count of a deleted directory does not drop to 0.
#[cfg(target_os = "linux")]
#[test]
fn running_server_rewrites_a_deleted_directory_from_memory() {
    for (name, is_recreated) in [("logs", false), ("logs", true), ("data", false), ("data", true)] {
        let root = tempfile::tempdir().unwrap();
        let [data, logs, path] = ["data", "logs", name].map(|name| root.path().join(name));
        let server = builder(&data, &logs).start().unwrap();
        RawClient::connect(&server.address()).create("/kept", "");

        // The deletion fails if a repair adds a file meanwhile.
        wait_until("the directory is deleted", || fs::remove_dir_all(&path).is_ok());
        if is_recreated {
            fs::create_dir_all(&path).unwrap();
        }
        let files = [data.join("pinfold.id"), data.join("snapshots")];
        let has_segment = || {
            let mut files = fs::read_dir(logs.join("log")).into_iter().flatten().flatten();
            files.any(|file| file.path().extension().is_some_and(|extension| extension == "log"))
        };
        wait_until("the files are back", || {
            files.iter().all(|file| file.exists()) && has_segment()
        });
        write(server, "/later");
        let server = builder(&data, &logs).start().unwrap();
        let mut client = RawClient::connect(&server.address());
        client.stat("/kept");
        client.stat("/later");
    }
}

#[test]
fn running_server_leaves_copied_files_alone_and_keeps_its_state() {
    for is_own_copy in [false, true] {
        let [dir, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let source = if is_own_copy { dir.path() } else { other.path() };
        write(standalone(source, &[]), "/copied");
        let copy = contents(source);
        let target = |path: &Path| dir.path().join(path.strip_prefix(source).unwrap());
        let mut server = standalone(dir.path(), &[]);
        RawClient::connect(&server.address()).create("/kept", "");

        // Each file is replaced as a whole, and the identity and the register come first.
        let (log, small): (Vec<_>, Vec<_>) =
            copy.iter().partition(|(path, _)| path.ends_with(SEGMENT));
        for (path, bytes) in small.into_iter().chain(log) {
            let temporary = dir.path().join(".copy");
            fs::write(&temporary, bytes)
                .and_then(|()| fs::rename(temporary, target(path)))
                .unwrap();
        }
        wait_until("the server rejects clients", || !is_serving(&server.address()));
        assert!(contents(dir.path()).values().eq(copy.values()));

        // The server cannot repair anything until the register is gone.
        let (register, rest): (Vec<_>, Vec<_>) =
            copy.keys().partition(|path| path.ends_with("consensus"));
        for path in rest.into_iter().chain(register) {
            fs::remove_file(target(path)).unwrap();
        }
        wait_until("the server serves again", || is_serving(&server.address()));
        server.crash();
        server.restart().unwrap();
        RawClient::connect(&server.address()).stat("/kept");
    }
}

#[test]
fn member_does_not_repair_a_log_volume_that_is_absent_or_foreign() {
    let (mut ensemble, [_, follower, _]) = ensemble("");
    let root = tempfile::tempdir().unwrap();
    let [logs, other] = ["logs", "other"].map(|name| root.path().join(name));
    let data = ensemble.folders[follower].path().to_owned();
    ensemble.stop(follower);
    fs::create_dir(&logs).and_then(|()| fs::rename(data.join("log"), logs.join("log"))).unwrap();
    ensemble.texts[follower].push_str(&format!("dataLogDir={}\n", logs.display()));
    ensemble.start(follower);
    ensemble.stop(follower);
    let assert_refuses = |reason: &str| {
        let before = (contents(&data), contents(&logs));
        let error = Server::builder().config(ensemble.config(follower)).start().unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
        assert!((contents(&data), contents(&logs)) == before);
    };

    fs::rename(logs.join("log"), root.path().join("detached")).unwrap();
    assert_refuses("mount that disk");
    write(standalone(&other, &[]), "/other");
    fs::rename(other.join("log"), logs.join("log")).unwrap();
    assert_refuses("belongs to another ensemble");
}

#[test]
fn member_that_waits_for_a_repair_notices_that_its_files_are_back() {
    let (mut ensemble, _) = ensemble("");
    let segment = ensemble.folders[0].path().join(SEGMENT);
    let address = ensemble.address(0);
    for index in 0..3 {
        ensemble.stop(index);
    }
    let intact = fs::read(&segment).unwrap();
    truncate(&segment, 700);
    let config = ensemble.config(0);
    let starting = std::thread::spawn(|| Server::builder().config(config).start());
    // A server that waits for a repair asks its peers for a leader.
    let peer = ensemble.texts[0].split("server.2=").nth(1).unwrap().split(":0:").next().unwrap();
    drop(std::net::TcpListener::bind(peer).unwrap().accept());
    assert!(!is_serving(&address));

    fs::write(&segment, intact).unwrap();
    wait_until("the server stops waiting", || starting.is_finished());
    let error = starting.join().unwrap().unwrap_err().to_string();
    assert!(error.contains("have changed while this server waited"), "{error}");
    for index in 0..2 {
        ensemble.start(index);
    }
    ensemble.connect(0).stat("/kept");
}

#[test]
fn empty_directories_need_the_initialize_file_if_that_is_required() {
    let [data, logs] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let start =
        || builder(data.path(), logs.path()).property("pinfold.requireInitialize", "true")?.start();
    for dir in [data.path(), logs.path()] {
        let error = start().unwrap_err().to_string();
        assert!(error.contains(&format!("{} has no file named", dir.display())), "{error}");
        assert_eq!(fs::read_dir(dir).unwrap().count(), 0);
        fs::write(dir.join("join"), "").unwrap();
        assert!(start().is_err(), "a standalone server has no ensemble to join");
        assert!(error.contains("create initialize to start"), "{error}");
        fs::write(dir.join("initialize"), "").unwrap();
    }
    write(start().unwrap(), "/kept");
    assert!([&data, &logs].iter().all(|dir| !dir.path().join("initialize").exists()));
    RawClient::connect(&start().unwrap().address()).stat("/kept");
}
