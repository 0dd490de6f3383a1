//! Tests of servers that start on their data at other addresses than the recorded ones.

use std::fs;
use std::net::TcpListener;

use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::wait_until;

use super::repair::ensemble;

/// Returns the `server.N` lines of the first server's configuration.
fn lines(ensemble: &Ensemble) -> Vec<String> {
    ensemble.texts[0]
        .lines()
        .filter(|line| line.starts_with("server."))
        .map(str::to_owned)
        .collect()
}

fn wait_for_members(ensemble: &Ensemble, index: usize) {
    wait_until("/zookeeper/config lists the configured members", || {
        let config = ensemble.connect(index).get("/zookeeper/config", false).0.unwrap();
        String::from_utf8_lossy(&config).lines().take(3).eq(lines(ensemble))
    });
}

#[test]
fn copies_form_their_own_ensemble_and_never_contact_the_original() {
    for settings in ["reconfigEnabled=false\n", "reconfigEnabled=true\n"] {
        let (mut original, _) = ensemble(settings);
        for index in 0..3 {
            original.stop(index);
        }
        let listen = |line: &String| {
            let listener = TcpListener::bind(line.split_once(":0:").unwrap().0[9..].to_owned());
            listener.and_then(|listener| listener.set_nonblocking(true).map(|()| listener)).unwrap()
        };
        let peer_ports: Vec<_> = lines(&original).iter().map(listen).collect();
        let mut copy = Ensemble::prepared(3, 0, settings);
        for (from, to) in original.folders.iter().zip(&copy.folders) {
            fs::remove_file(to.path().join("myid")).unwrap();
            fs::rename(from.path(), to.path()).unwrap();
        }

        // Each copy looks for a peer that is not running yet.
        for index in 0..2 {
            copy.start(index);
        }
        wait_for_members(&copy, 0);
        copy.start(2);
        wait_for_members(&copy, 2);
        for index in 0..3 {
            copy.stop(index);
        }
        for index in 0..2 {
            copy.start(index);
        }
        copy.connect(0).stat("/kept");
        assert!(peer_ports.iter().all(|port| port.accept().is_err()), "{settings}");
    }
}

#[test]
fn all_addresses_can_change_in_a_rolling_restart() {
    let (mut ensemble, _) = ensemble("");
    let files = tempfile::tempdir().unwrap();
    let file = |index: usize| files.path().join(format!("{index}.cfg"));
    let restart = |ensemble: &mut Ensemble, index: usize| {
        ensemble.stop(index);
        let config = pinfold_server::Config::read(&file(index)).unwrap();
        let server = pinfold_server::Server::builder().config(config).start().unwrap();
        ensemble.servers[index] = Some(server);
        wait_until("the server serves", || super::repair::is_serving(&ensemble.address(index)));
    };
    let moved = lines(&Ensemble::prepared(3, 0, ""));
    for new in [lines(&ensemble), moved] {
        let old = lines(&ensemble).join("\n");
        for (index, text) in ensemble.texts.iter_mut().enumerate() {
            *text = text.replace(&old, &new.join("\n"));
            fs::write(file(index), text).unwrap();
        }
        for index in 0..3 {
            restart(&mut ensemble, index);
        }
    }
    wait_for_members(&ensemble, 0);
}
