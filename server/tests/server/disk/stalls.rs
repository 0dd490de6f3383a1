//! Tests of how the health checks report a server whose disk hangs.

use std::path::PathBuf;

use pinfold_proto::OpCode;
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::process::SUPER_DIGEST;
use pinfold_testkit::{ask, http, wire};

/// Makes a server's disk hang until the value is dropped.
struct HungDisk(PathBuf);

impl HungDisk {
    fn new(ensemble: &Ensemble, index: usize) -> HungDisk {
        let control = ensemble.folders[index].path().join("faults");
        std::fs::write(&control, "hang").unwrap();
        HungDisk(control)
    }
}

impl Drop for HungDisk {
    fn drop(&mut self) {
        std::fs::remove_file(&self.0).unwrap();
    }
}

fn start(voters: usize, observers: usize) -> Ensemble {
    let settings = format!(
        "4lw.commands.whitelist=*\nadmin.enableServer=true\nadmin.serverPort=0\n\
         DigestAuthenticationProvider.superDigest={SUPER_DIGEST}\n"
    );
    let mut ensemble = Ensemble::prepared(voters, observers, &settings);
    for (text, folder) in ensemble.texts.iter_mut().zip(&ensemble.folders) {
        *text += &format!("pinfold.diskFaults={}\n", folder.path().join("faults").display());
    }
    let starting: Vec<_> = (0..voters + observers).map(|index| ensemble.begin(index)).collect();
    ensemble.servers = starting.into_iter().map(|server| server.join().ok()).collect();
    ensemble
}

fn get(ensemble: &Ensemble, index: usize, path: &str) -> String {
    let address = ensemble.servers[index].as_ref().unwrap().admin_address().unwrap();
    let headers = [("Authorization", "digest super:admin")];
    http::request(address, "GET", path, &headers, b"").unwrap().text()
}

#[track_caller]
fn wait_for(expected: &str, query: impl Fn() -> String) {
    pinfold_testkit::wait_for(|| {
        let text = query();
        if text.contains(expected) { Ok(()) } else { Err(format!("{expected:?} is not in {text}")) }
    });
}

#[test]
fn members_with_a_hung_disk_are_not_synced_until_it_recovers() {
    let ensemble = start(3, 1);
    let metrics = || ask(&ensemble.address(ensemble.leader()), "mntr");
    let all = "zk_synced_followers\t2\nzk_synced_observers\t1\n";
    wait_for(all, metrics);
    let leader = ensemble.leader();
    let follower = (leader + 1) % 3;
    let hung = [follower, 3].map(|index| HungDisk::new(&ensemble, index));
    ensemble.connect(leader).create("/written", "");
    wait_for("zk_synced_followers\t1\nzk_synced_observers\t0\n", metrics);
    assert!(get(&ensemble, leader, "/console/api/ensemble").contains(r#""synced":false"#));
    wait_for("stalled", || get(&ensemble, follower, "/readyz"));
    assert!(!ask(&ensemble.address(follower), "srvr").contains("Mode:"));
    assert!(get(&ensemble, follower, "/console/api/ensemble").contains(r#""stalled":true"#));
    drop(hung);
    wait_for(all, metrics);
    wait_for("Mode: follower", || ask(&ensemble.address(follower), "srvr"));
}

#[test]
fn leader_with_a_hung_disk_stops_reporting_leadership() {
    let ensemble = start(3, 0);
    let leader = ensemble.leader();
    let mut client = ensemble.connect(leader);
    let _hung = HungDisk::new(&ensemble, leader);
    client.send(OpCode::Create, &wire::create("/written", "", 0));
    wait_for("not currently serving", || ask(&ensemble.address(leader), "srvr"));
    assert!(get(&ensemble, leader, "/commands/zabstate").contains("election"));
    assert_ne!(ensemble.leader(), leader);
}
