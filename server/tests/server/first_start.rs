//! Tests of bootstrapping an ensemble, and of changing its membership by editing zoo.cfg.

use pinfold_proto::OpCode;
use pinfold_proto::records::SyncRequest;
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::{RawClient, ask};

const ALL_WORDS: &str = "4lw.commands.whitelist=*\n";
const MAJORITY_BOOTSTRAPS: &str = "pinfold.bootstrapNeedsAllVoters=false\n";

fn sync(client: &mut RawClient) {
    assert_eq!(client.call(OpCode::Sync, &SyncRequest { path: "/".to_owned() }).err, 0);
}

/// Returns the configured client address of a server, which does not have to be running.
fn address(ensemble: &Ensemble, index: usize) -> String {
    let prefix = format!("server.{}=", index + 1);
    let line = ensemble.texts[index].lines().find(|line| line.starts_with(&prefix)).unwrap();
    line.rsplit_once(';').unwrap().1.to_owned()
}

/// Returns the configuration without the `server.N` lines whose ID is greater than `last`.
fn without_servers_after(text: &str, last: usize) -> String {
    let id = |line: &str| -> Option<usize> {
        line.strip_prefix("server.")?.split_once('=')?.0.parse().ok()
    };
    let lines = text.lines().filter(|line| id(line).is_none_or(|id| id <= last));
    lines.map(|line| format!("{line}\n")).collect()
}

/// Waits until `/zookeeper/config` lists exactly the servers in `expected`.
fn wait_for_members(client: &mut RawClient, expected: &[usize]) {
    loop {
        sync(client);
        let data = client.get("/zookeeper/config", false).0.unwrap();
        let text = String::from_utf8(data.to_vec()).unwrap();
        let is_listed = |id: &usize| text.contains(&format!("server.{id}="));
        if text.matches("server.").count() == expected.len() && expected.iter().all(is_listed) {
            return;
        }
        pinfold_testkit::pause();
    }
}

#[test]
fn majority_bootstraps_the_ensemble_and_the_last_server_joins() {
    let mut ensemble = Ensemble::prepared(3, 0, &format!("{ALL_WORDS}{MAJORITY_BOOTSTRAPS}"));
    let first = ensemble.begin(0);
    let first_address = address(&ensemble, 0);
    while std::net::TcpStream::connect(&first_address).is_err() {
        pinfold_testkit::pause();
    }
    assert_eq!(ask(&first_address, "ruok"), "imok");
    assert_eq!(ask(&first_address, "isro"), "null");
    assert!(ask(&first_address, "srvr").contains("not currently serving"));
    assert!(!first.is_finished());
    let second = ensemble.begin(1);
    ensemble.servers[0] = Some(first.join().unwrap());
    ensemble.servers[1] = Some(second.join().unwrap());
    let mut client = ensemble.connect(0);
    // The membership must be readable as soon as the server accepts clients.
    let config = client.get("/zookeeper/config", false).0.unwrap();
    assert!(config.starts_with(b"server.1="), "{config:?}");
    client.create("/n", "");
    ensemble.start(2);
    let mut late = ensemble.connect(2);
    sync(&mut late);
    late.stat("/n");
    // This write only reaches a quorum if the third server is a voter.
    ensemble.stop(0);
    ensemble.connect(2).create("/after", "");
}

#[test]
fn editing_the_configuration_grows_and_shrinks_the_ensemble() {
    let mut ensemble = Ensemble::prepared(3, 0, ALL_WORDS);
    let full = ensemble.texts.clone();
    ensemble.texts[0] = without_servers_after(&full[0], 1);
    ensemble.start(0);
    ensemble.connect(0).create("/kept", "original");
    ensemble.stop(0);
    ensemble.texts[0].clone_from(&full[0]);
    // The first server serves again once a majority of its new list is running.
    ensemble.start(0);
    for index in 1..3 {
        ensemble.start(index);
        ensemble.connect(0).set("/kept", &format!("with {index}"));
    }
    wait_for_members(&mut ensemble.connect(0), &[1, 2, 3]);
    // An empty server is part of no majority until it has caught up.
    sync(&mut ensemble.connect(2));
    ensemble.stop(0);
    let mut client = ensemble.connect(1);
    client.create("/without", "first is down");
    ensemble.start(0);
    sync(&mut ensemble.connect(0));
    // Remove the third server from the configurations of the other two. The third server keeps
    // serving clients until it is stopped.
    for (index, text) in full.iter().enumerate().take(2) {
        ensemble.stop(index);
        ensemble.texts[index] = without_servers_after(text, 2);
        ensemble.start(index);
        ensemble.connect(index).set("/kept", &format!("again {index}"));
    }
    wait_for_members(&mut ensemble.connect(0), &[1, 2]);
    let mut removed = ensemble.connect(2);
    removed.set("/kept", "from a removed server");
    sync(&mut removed);
    assert_eq!(removed.get("/kept", false).0.unwrap(), "from a removed server");
    ensemble.stop(2);
    ensemble.connect(1).create("/end", "");
}

#[test]
fn initialize_file_allows_bootstrapping_without_autocreate() {
    let settings = format!("db.autocreate=false\ninitLimit=1\n{MAJORITY_BOOTSTRAPS}");
    let mut ensemble = Ensemble::prepared(3, 0, &settings);
    let file = |ensemble: &Ensemble, at: usize| ensemble.folders[at].path().join("initialize");
    for index in 0..2 {
        std::fs::write(file(&ensemble, index), "").unwrap();
    }
    // The third server has no marker file. For all the ensemble knows, this server could have lost
    // its disk. It therefore joins the ensemble without taking part in the bootstrap.
    let started: Vec<_> = (0..3).map(|index| ensemble.begin(index)).collect();
    ensemble.servers = started.into_iter().map(|s| Some(s.join().unwrap())).collect();
    ensemble.connect(2).create("/n", "");
    assert!((0..2).all(|index| !file(&ensemble, index).exists()), "markers should be deleted");

    ensemble.stop(2);
    ensemble.texts[2].push_str("pinfold.requireInitialize=true\n");
    let dir = ensemble.folders[2].path().to_owned();
    std::fs::remove_dir_all(&dir).and_then(|()| std::fs::create_dir(&dir)).unwrap();
    std::fs::write(dir.join("myid"), "3").unwrap();
    std::fs::write(dir.join("join"), "").unwrap();
    ensemble.start(2);
    ensemble.connect(2).stat("/n");
    assert!(!dir.join("join").exists());
}

#[test]
fn server_ids_may_be_zero_or_sparse() {
    let mut ensemble = Ensemble::prepared(3, 0, ALL_WORDS);
    for (index, id) in ["0", "7", "300"].into_iter().enumerate() {
        let prefix = format!("server.{}=", index + 1);
        for text in &mut ensemble.texts {
            *text = text.replace(&prefix, &format!("server.{id}="));
        }
        std::fs::write(ensemble.folders[index].path().join("myid"), id).unwrap();
    }
    let started: Vec<_> = (0..3).map(|index| ensemble.begin(index)).collect();
    ensemble.servers = started.into_iter().map(|s| Some(s.join().unwrap())).collect();
    for index in 0..3 {
        ensemble.connect(index).create(&format!("/n{index}"), "");
    }
    // Force two elections to check that leadership does not depend on the server ID.
    let leader = ensemble.leader();
    ensemble.stop(leader);
    ensemble.connect((leader + 1) % 3).create("/after", "");
    ensemble.start(leader);
    let next = ensemble.leader();
    ensemble.stop(next);
    ensemble.connect((next + 1) % 3).stat("/after");
}

#[test]
fn new_server_that_has_lost_its_member_list_does_not_start() {
    let [data, conf] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let members = conf.path().join("members");
    std::fs::write(&members, "").unwrap();
    let dynamic = format!("dynamicConfigFile={}", members.display());
    let start = |settings: &str| {
        let config = pinfold_server::Config::parse(settings, "zoo.cfg").unwrap();
        let builder = pinfold_server::Server::builder().config(config);
        builder.listen("127.0.0.1:0").data_dir(data.path()).start()
    };

    let signs = [dynamic.as_str(), "standaloneEnabled=false", "db.autocreate=false"];
    for (sign, remedy) in
        signs.into_iter().zip(["remove dynamic", "remove standalone", "initialize"])
    {
        let error = start(sign).unwrap_err().to_string();
        assert!(error.starts_with("zoo.cfg, line 1: server.N is not set"), "{error}");
        assert!(error.contains(remedy), "{error}");
    }
    let join = data.path().join("join");
    std::fs::write(&join, "").unwrap();
    let error = start("").unwrap_err().to_string();
    assert!(error.contains("join: server.N is not set"), "{error}");
    std::fs::remove_file(&join).unwrap();
    assert_eq!(std::fs::read_dir(data.path()).unwrap().count(), 0);

    // The default is no sign of an ensemble, and nothing is once the server has data.
    let server = start("pinfold.bootstrapNeedsAllVoters=true").unwrap();
    RawClient::connect(&server.address()).create("/kept", "");
    server.stop().unwrap();
    std::fs::write(&join, "").unwrap();
    RawClient::connect(&start(&signs.join("\n")).unwrap().address()).stat("/kept");
}
