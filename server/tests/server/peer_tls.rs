//! Tests of TLS between the servers of an ensemble.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use pinfold_server::{Config, Server, ServerError};
use pinfold_testkit::ask;
use pinfold_testkit::certificates::{Authority, write};
use pinfold_testkit::ensemble::Ensemble;

/// Issues a certificate for 127.0.0.1 from `authority`, and returns the settings that use it for
/// TLS between servers.
fn settings(dir: &Path, authority: &Authority) -> String {
    let key = write(dir, "server.pem", &authority.issue_for("server", "127.0.0.1").pem());
    let trust = write(dir, "trust.pem", &authority.pem);
    format!(
        "sslQuorum=true\nssl.quorum.keyStore.location={}\nssl.quorum.trustStore.location={}\n\
         snapCount=20\n",
        key.display(),
        trust.display()
    )
}

fn peer_address(ensemble: &Ensemble, index: usize) -> String {
    let config = ensemble.config(index);
    config.ensemble.member(index as u64 + 1).unwrap().peer_address()
}

#[test]
fn peers_replicate_over_tls_and_reject_plaintext() {
    let dir = tempfile::tempdir().unwrap();
    let settings = settings(dir.path(), &Authority::new("ours"));
    let mut ensemble = Ensemble::with(3, &settings);
    let leader = ensemble.leader();
    let lagging = (leader + 1) % 3;
    ensemble.stop(lagging);
    let mut client = ensemble.connect(leader);
    for round in 0..200 {
        client.create(&format!("/n{round}"), "v");
    }
    // The server catches up from a snapshot, which is sent over a separate connection.
    ensemble.start(lagging);
    ensemble.connect(lagging).stat("/n199");
    // The peer port must not respond to a plaintext hello.
    let mut plaintext = TcpStream::connect(peer_address(&ensemble, leader)).unwrap();
    plaintext.write_all(b"PINFPEER followed by enough padding to fill an entire greeting").unwrap();
    let mut response = Vec::new();
    let _ = plaintext.read_to_end(&mut response);
    assert!(!response.starts_with(b"PINFPEER"), "{response:?}");
}

#[test]
fn server_with_an_untrusted_or_mismatched_certificate_cannot_join() {
    let dir = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let authority = Authority::new("ours");
    let good = settings(dir.path(), &authority);
    let mut ensemble = Ensemble::with(3, &good);
    let outsider = (ensemble.leader() + 1) % 3;
    ensemble.stop(outsider);
    let text = ensemble.texts[outsider].clone();
    let valid_key = dir.path().join("server.pem").display().to_string();
    let wrong = [
        // The server trusts its peers, but they do not trust its certificate's issuer.
        ("/foreign", Authority::new("theirs").issue_for("server", "127.0.0.1")),
        ("/name", authority.issue_for("server", "*.example")),
    ];
    for (node, certificate) in wrong {
        let key = write(other.path(), "server.pem", &certificate.pem());
        ensemble.texts[outsider] = text.replace(&valid_key, &key.display().to_string());
        ensemble.start(outsider);
        ensemble.connect((outsider + 1) % 3).create(node, "");
        assert!(
            ask(&ensemble.address(outsider), "srvr").contains("not currently serving"),
            "{node}"
        );
        ensemble.stop(outsider);
    }
    // The server can join once it has a valid certificate again.
    ensemble.texts[outsider] = text;
    ensemble.start(outsider);
    ensemble.connect(outsider).stat("/name");
}

#[test]
fn common_name_is_used_if_there_are_no_alternative_names() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("ours");
    let good = settings(dir.path(), &authority);
    write(dir.path(), "server.pem", &authority.issue_plain("localhost").pem());
    let ensemble = Ensemble::with(3, &good);
    for index in 0..3 {
        ensemble.connect(index).create(&format!("/n{index}"), "");
    }
}

#[test]
fn mismatched_name_is_accepted_without_hostname_verification() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("ours");
    let good = settings(dir.path(), &authority);
    let key = authority.issue_for("server", "*.example").pem();
    write(dir.path(), "server.pem", &key);
    let ensemble = Ensemble::with(2, &format!("{good}ssl.quorum.hostnameVerification=false\n"));
    ensemble.connect(0).create("/n", "");
}

#[test]
fn configuration_errors_name_the_setting() {
    let start = |text: &str| -> ServerError {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("myid"), "1").unwrap();
        let servers = "server.1=127.0.0.1:1:1;127.0.0.1:0\nserver.2=127.0.0.1:2:2\n";
        let text = format!("dataDir={}\n{text}{servers}", dir.path().display());
        let config = Config::parse(&text, "zoo.cfg").unwrap();
        Server::builder().config(config).start().unwrap_err()
    };
    let error = start("sslQuorum=true\n").to_string();
    assert!(error.contains("ssl.quorum.keyStore.location"), "{error}");
    let error = Config::parse("ssl.quorum.nothing=1\n", "zoo.cfg").unwrap_err().to_string();
    assert!(error.contains("zoo.cfg, line 1") && error.contains("ssl.quorum.nothing"), "{error}");
}
