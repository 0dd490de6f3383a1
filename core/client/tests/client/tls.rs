//! Tests server certificate verification and client certificates.

use std::io::Write;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use pinfold_client::{Acl, Client, CreateMode, Error, ErrorKind, Options, Tls, Verify};
use pinfold_server::embedded::Server;
use pinfold_testkit::certificates::{Authority, self_signed, store, write};
use tempfile::TempDir;

use crate::{options, short_timeout_options};

/// Starts a TLS server that presents `server_cert` and trusts client certificates issued by
/// `trusted`.
fn serve(dir: &Path, server_cert: &str, trusted: &str, client_auth: &str) -> Server {
    let server_cert = write(dir, "server.pem", server_cert);
    let trusted = write(dir, "trust.pem", trusted);
    Server::builder()
        .listen_secure("127.0.0.1:0")
        .property("ssl.keyStore.location", server_cert.to_str().unwrap())
        .and_then(|builder| builder.property("ssl.trustStore.location", trusted.to_str().unwrap()))
        .and_then(|builder| builder.property("ssl.clientAuth", client_auth))
        .and_then(pinfold_server::Builder::start)
        .unwrap()
}

/// Returns the server's TLS address with `localhost` as the host name.
fn localhost(server: &Server) -> String {
    server.secure_address().unwrap().replace("127.0.0.1", "localhost")
}

async fn connect_error(options: Options) -> Error {
    let error = Client::connect(options).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotConnected, "{error}");
    error
}

fn setup() -> (TempDir, Authority, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("CA");
    let ca_file = write(dir.path(), "ca.pem", &authority.pem);
    (dir, authority, ca_file)
}

#[tokio::test]
async fn large_payloads_round_trip_over_tls() {
    let (dir, authority, ca_file) = setup();
    let server_cert = authority.issue("server").pem();
    let server = serve(dir.path(), &server_cert, &authority.pem, "none");
    let tls = Tls { ca_file: Some(ca_file), ..Tls::default() };
    let client =
        Client::connect(Options { tls: Some(tls), ..options(localhost(&server)) }).await.unwrap();
    let acl = Acl::open_unsafe();
    let data: Vec<u8> = (0..900_000_u32).map(|n| (n % 251) as u8).collect();
    let pending: Vec<_> = (0..20)
        .map(|number| {
            client.create(&format!("/n{number}"), data.clone(), CreateMode::Persistent, &acl)
        })
        .collect();
    for created in pending {
        created.await.unwrap();
    }
    let pending: Vec<_> = (0..20).map(|number| client.get(&format!("/n{number}"))).collect();
    for read in pending {
        assert_eq!(read.await.unwrap().0, data);
    }
    client.close().await.unwrap();
}

#[tokio::test]
async fn each_verify_mode_accepts_the_expected_certificates() {
    let (dir, authority, ca_file) = setup();
    let tls = |verify| Tls { ca_file: Some(ca_file.clone()), verify, ..Tls::default() };
    let good = authority.issue("server").pem();
    let wrong_name = authority.issue_for("server", "zoo.example").pem();
    let expired = authority.issue_expired("server").pem();
    let untrusted = Authority::new("another CA").issue("server").pem();
    // The three flags say whether the connection should succeed with `Verify::Full`, `Verify::Ca`
    // and `Verify::None`, respectively.
    let cases = [
        (good, [true, true, true], ""),
        (wrong_name, [false, true, true], "name"),
        (expired, [false, false, true], "expired"),
        (untrusted, [false, false, true], "UnknownIssuer"),
    ];
    for (server_cert, expected, reason) in cases {
        let server = serve(dir.path(), &server_cert, &authority.pem, "none");
        let verifies = [Verify::Full, Verify::Ca, Verify::None];
        for (verify, expected) in verifies.into_iter().zip(expected) {
            let hosts = localhost(&server);
            let tls = Some(tls(verify));
            if expected {
                Client::connect(Options { tls, ..options(hosts) }).await.unwrap();
            } else {
                let error = connect_error(Options { tls, ..short_timeout_options(hosts) }).await;
                assert!(error.message().contains(reason), "{error}");
            }
        }
    }
}

#[tokio::test]
async fn server_name_overrides_the_host_name() {
    let (dir, authority, ca_file) = setup();
    let server_cert = authority.issue_for("server", "zoo.example").pem();
    let server = serve(dir.path(), &server_cert, &authority.pem, "none");
    let server_name = Some("zoo.example".to_owned());
    let tls = Tls { ca_file: Some(ca_file), server_name, ..Tls::default() };
    Client::connect(Options { tls: Some(tls), ..options(localhost(&server)) }).await.unwrap();
}

#[tokio::test]
async fn self_signed_certificates_in_the_trust_store_are_accepted() {
    let (dir, ..) = setup();
    for is_authority in [false, true] {
        let server_cert = self_signed("server", is_authority);
        let ca_file = write(dir.path(), "ca.pem", &server_cert.certificate);
        let server = serve(dir.path(), &server_cert.pem(), &server_cert.certificate, "none");
        let tls = Tls { ca_file: Some(ca_file), ..Tls::default() };
        let hosts = server.secure_address().unwrap().to_owned();
        Client::connect(Options { tls: Some(tls.clone()), ..options(hosts) }).await.unwrap();
        let another = self_signed("server", is_authority);
        let server = serve(dir.path(), &another.pem(), &server_cert.certificate, "none");
        connect_error(Options { tls: Some(tls), ..short_timeout_options(localhost(&server)) })
            .await;
    }
}

#[tokio::test]
async fn a_trusted_non_ca_certificate_cannot_issue_certificates() {
    let (dir, ..) = setup();
    let other = Authority::without_rights("another server");
    let ca_file = write(dir.path(), "ca.pem", &other.pem);
    let server = serve(dir.path(), &other.issue("server").pem(), &other.pem, "none");
    for verify in [Verify::Full, Verify::Ca] {
        let tls = Some(Tls { ca_file: Some(ca_file.clone()), verify, ..Tls::default() });
        let error =
            connect_error(Options { tls, ..short_timeout_options(localhost(&server)) }).await;
        assert!(error.message().contains("UnknownIssuer"), "{error}");
    }
}

#[tokio::test]
async fn client_certificates_load_from_every_store_format() {
    let dir = tempfile::tempdir().unwrap();
    let authority = std::fs::read_to_string(store("ca.pem")).unwrap();
    let server_cert = Authority::new("CA").issue("server").pem();
    let server = serve(dir.path(), &server_cert, &authority, "need");
    let hosts = localhost(&server);
    let tls = |cert_file: Option<&str>, key_file: Option<&str>| Tls {
        cert_file: cert_file.map(store),
        key_file: key_file.map(store),
        store_password: Some("pinfold".to_owned()),
        verify: Verify::None,
        ..Tls::default()
    };
    for (cert, key) in [
        ("client.pem", None),
        ("client.p12", None),
        ("client.jks", None),
        ("openssl.p12", None),
        ("client.pem", Some("client.pem")),
    ] {
        let options = Options { tls: Some(tls(Some(cert), key)), ..options(&hosts) };
        let client = Client::connect(options).await.unwrap();
        let identities = client.who_am_i().await.unwrap();
        let name = r"CN=client,OU=Tests,O=Pinfold\, Limited,C=XX";
        assert!(identities.iter().any(|identity| identity.user == name), "{identities:?}");
    }
    connect_error(Options { tls: Some(tls(None, None)), ..short_timeout_options(&hosts) }).await;
}

#[tokio::test]
async fn java_trust_stores_are_supported() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::builder()
        .property("client.portUnification", "true")
        .and_then(|b| b.property("ssl.keyStore.location", store("server.jks").to_str().unwrap()))
        .and_then(|builder| builder.property("ssl.keyStore.password", "pinfold"))
        .and_then(|builder| builder.property("ssl.clientAuth", "none"))
        .and_then(pinfold_server::Builder::start)
        .unwrap();
    for name in ["trust.p12", "trust.jks", "ca.pem"] {
        let store_password = Some("pinfold".to_owned());
        let tls = Tls { ca_file: Some(store(name)), store_password, ..Tls::default() };
        let hosts = server.address();
        Client::connect(Options { tls: Some(tls), ..options(hosts) }).await.unwrap();
    }
    drop(dir);
}

#[tokio::test]
async fn invalid_tls_options_fail_immediately() {
    let with_tls = |tls| Options { tls: Some(tls), ..options("127.0.0.1:1") };
    let missing = Some(PathBuf::from("/nowhere/ca.pem"));
    let password = Some("wrong".to_owned());
    let cases = [
        (Tls { ca_file: missing.clone(), ..Tls::default() }, "tls_ca_file /nowhere/ca.pem"),
        (Tls { key_file: missing.clone(), ..Tls::default() }, "tls_key_file"),
        (Tls { cert_file: missing, verify: Verify::None, ..Tls::default() }, "tls_cert_file"),
        (
            Tls {
                cert_file: Some(store("client.p12")),
                store_password: password,
                verify: Verify::None,
                ..Tls::default()
            },
            "password",
        ),
        (
            Tls {
                server_name: Some("not a name".to_owned()),
                verify: Verify::None,
                ..Tls::default()
            },
            "tls_server_name",
        ),
    ];
    for (tls, expected) in cases {
        let error = Client::connect(with_tls(tls)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        assert!(error.message().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn connecting_to_a_server_without_tls_fails() {
    let (_dir, _, ca_file) = setup();
    let tls = Some(Tls { ca_file: Some(ca_file), ..Tls::default() });
    let plain = Server::start().unwrap();
    connect_error(Options { tls: tls.clone(), ..short_timeout_options(plain.address()) }).await;
    // This listener responds with HTTP instead of TLS.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let hosts = listener.local_addr().unwrap().to_string();
    let http_server = std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        let _ = socket.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
    });
    let error = connect_error(Options { tls, ..short_timeout_options(hosts) }).await;
    assert!(!error.message().is_empty());
    http_server.join().unwrap();
}

#[tokio::test]
async fn port_of_the_wrong_kind_is_named_in_the_error() {
    let (dir, authority, ca_file) = setup();
    let server = serve(dir.path(), &authority.issue("server").pem(), &authority.pem, "none");
    let tls = Some(Tls { ca_file: Some(ca_file), ..Tls::default() });
    let cases = [
        (short_timeout_options(server.secure_address().unwrap()), "this port requires TLS"),
        (Options { tls, ..short_timeout_options(server.address()) }, "plain clientPort"),
    ];
    for (options, expected) in cases {
        // On a loaded machine, the first timeout can elapse before the server has responded.
        let client = Client::start(options, None).unwrap();
        let mut error = client.connected().await.unwrap_err();
        while ["not responded", "no response", "timed out"]
            .iter()
            .any(|text| error.message().contains(text))
        {
            error = client.connected().await.unwrap_err();
        }
        assert!(error.message().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn new_sessions_use_the_latest_usable_files() {
    let (dir, authority, ca_file) = setup();
    let server = serve(dir.path(), &authority.issue("server").pem(), &authority.pem, "need");
    let install = |text: &str| write(dir.path(), "client.pem", text);
    let cert_file = Some(install(&authority.issue("first").pem()));
    let tls = Some(Tls { ca_file: Some(ca_file.clone()), cert_file, ..Tls::default() });
    let mut client = Client::connect(Options { tls, ..options(localhost(&server)) }).await.unwrap();
    // The trust store stays in use although its file is gone.
    std::fs::remove_file(ca_file).unwrap();
    let second = authority.issue("second");
    let third = authority.issue("third");
    for (text, expected) in [
        (second.pem(), "CN=second"),
        (third.pem()[..100].to_owned(), "CN=second"),
        (format!("{}{}", third.certificate, second.key), "CN=second"),
        (authority.issue_expired("expired").pem(), "CN=second"),
        (third.pem(), "CN=third"),
    ] {
        install(&text);
        client.suspend();
        client.states().wait_for(|state| state.is_final()).await.unwrap();
        client.resume();
        client = client.living();
        let identities = client.who_am_i().await.unwrap();
        assert!(
            identities.iter().any(|identity| identity.user == expected),
            "{expected}: {identities:?}"
        );
    }
}

#[tokio::test]
async fn version_1_client_certificate_is_accepted() {
    let (dir, authority, ca_file) = setup();
    let trusted = std::fs::read_to_string(store("version1-authority.pem")).unwrap();
    let server = serve(dir.path(), &authority.issue("server").pem(), &trusted, "need");
    let cert_file = Some(store("version1.pem"));
    let tls = Some(Tls { ca_file: Some(ca_file), cert_file, ..Tls::default() });
    Client::connect(Options { tls, ..options(localhost(&server)) }).await.unwrap();
}

#[tokio::test]
async fn certificate_without_a_subject_has_no_identity() {
    let (dir, authority, ca_file) = setup();
    let server = serve(dir.path(), &authority.issue("server").pem(), &authority.pem, "need");
    let cert_file = Some(write(dir.path(), "client.pem", &authority.issue_without_subject().pem()));
    let tls = Some(Tls { ca_file: Some(ca_file), cert_file, ..Tls::default() });
    let client = Client::connect(Options { tls, ..options(localhost(&server)) }).await.unwrap();
    assert!(client.who_am_i().await.unwrap().iter().all(|identity| identity.scheme == "ip"));
}
