//! Tests of TLS on the client ports, including key stores and client certificate verification.

use std::io::Read;
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use bytes::BytesMut;
use pinfold_proto::records::CreateRequest;
use pinfold_proto::{Acl, ErrorCode, Id, OpCode, Perms, frame};
use pinfold_server::{Builder, Server, ServerError};
use pinfold_testkit::certificates::{Authority, Issued, self_signed, store, write};
use pinfold_testkit::raw_client::{self, PATIENCE, RawClient, ask};
use pinfold_testkit::wire::{Connection, ConnectionError, Session, handshake, read};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tempfile::TempDir;

type Settings<'a> = &'a [(&'a str, &'a str)];

/// A certificate authority, and a directory with the server's key store and trust store.
struct Fixture {
    dir: TempDir,
    authority: Authority,
}

impl Fixture {
    fn new() -> Fixture {
        let fixture =
            Fixture { dir: tempfile::tempdir().unwrap(), authority: Authority::new("CA") };
        write(fixture.path(), "server.pem", &fixture.authority.issue("server").pem());
        write(fixture.path(), "trust.pem", &fixture.authority.pem);
        fixture
    }

    fn path(&self) -> &Path {
        self.dir.path()
    }

    fn builder(&self, properties: &[(&str, &str)]) -> Builder {
        let location = |name: &str| self.path().join(name).to_str().unwrap().to_owned();
        let builder = Server::builder()
            .listen_secure("127.0.0.1:0")
            .property("zookeeper.ssl.keyStore.location", &location("server.pem"))
            .unwrap()
            .property("ssl.trustStore.location", &location("trust.pem"))
            .unwrap();
        properties
            .iter()
            .fold(builder, |builder, (name, value)| builder.property(name, value).unwrap())
    }

    fn serve(&self, properties: &[(&str, &str)]) -> Server {
        self.builder(properties).start().unwrap()
    }

    fn connect(
        &self,
        server: &Server,
        identity: Option<&Issued>,
    ) -> Result<RawClient, ConnectionError> {
        connect(server.secure_address().unwrap(), &self.authority.pem, identity)
    }
}

/// Opens a TLS stream without performing the handshake.
pub(crate) fn tls(
    address: &str,
    trusted: &str,
    identity: Option<&Issued>,
) -> StreamOwned<ClientConnection, TcpStream> {
    pinfold_testkit::tls::stream(TcpStream::connect(address).unwrap(), trusted, identity)
}

/// Opens a session over TLS. Returns an error if either side rejects the handshake.
fn connect(
    address: &str,
    trusted: &str,
    identity: Option<&Issued>,
) -> Result<RawClient, ConnectionError> {
    let connection = pinfold_testkit::tls::connect(address, trusted, identity, PATIENCE).unwrap();
    Ok(RawClient { session: Session::over(connection, &handshake(10_000))? })
}

/// Sends `bytes` in plaintext. Returns `true` if the server closes the connection without sending a
/// ZooKeeper frame.
fn is_disconnected(address: &str, bytes: &[u8]) -> bool {
    let mut connection = raw_client::connection(address);
    connection.send(bytes).unwrap();
    // A TLS alert is acceptable. Unlike a ZooKeeper frame, it does not start with a zero byte.
    !connection.rest().unwrap().starts_with(&[0])
}

fn metric(server: &Server, line: &str) -> String {
    let text = ask(&server.address(), "mntr");
    let value = text.lines().find_map(|l| l.strip_prefix(line)?.strip_prefix('\t'));
    value.unwrap_or_else(|| panic!("no {line} in {text}")).to_owned()
}

#[test]
fn client_certificate_becomes_an_x509_identity() {
    let fixture = Fixture::new();
    let server = fixture.serve(&[]);
    let client = fixture.authority.issue("Bob, the builder");
    let mut bob = fixture.connect(&server, Some(&client)).unwrap();
    let expected = ("x509".to_owned(), r"CN=Bob\, the builder".to_owned());
    assert!(bob.who_am_i().contains(&expected));
}

/// kazoo overlooks a frame that shares its TLS record with the previous frame.
#[test]
fn pipelined_responses_get_one_tls_record_each() {
    let fixture = Fixture::new();
    let server = fixture.serve(&[("ssl.clientAuth", "none"), ("ssl.protocol", "TLSv1.3")]);
    let mut client = fixture.connect(&server, None).unwrap();
    // Large frames span several records. The server must still find the frames that follow them.
    let data = "x".repeat(300_000);
    client.create("/large", &data);
    assert_eq!(client.get("/large", false).0.unwrap(), data);
    let requests: Vec<_> =
        (0..200).flat_map(|_| client.encode(OpCode::Exists, &read("/missing")).1).collect();
    client.send_bytes(&requests);
    // An error response has 20 bytes. TLS 1.3 adds a header of 5 bytes and a trailer of 17.
    let mut records = vec![0; 200 * 42];
    client.session.connection.socket().read_exact(&mut records).unwrap();
    assert!(records.chunks(42).all(|record| record[..5] == [0x17, 3, 3, 0, 37]));
}

#[test]
fn unsupported_cipher_suite_for_peers_names_the_quorum_setting() {
    let fixture = Fixture::new();
    let settings = [("sslQuorum", "true"), ("ssl.quorum.ciphersuites", "NONE")];
    let error = fixture.builder(&settings).start().unwrap_err().to_string();
    assert!(error.contains("ssl.quorum.ciphersuites"), "{error}");
}

#[test]
fn configured_subject_becomes_the_super_user() {
    let fixture = Fixture::new();
    let super_user = [("zookeeper.X509AuthenticationProvider.superUser", "CN=root")];
    let server = fixture.serve(&super_user);
    let mut root = fixture.connect(&server, Some(&fixture.authority.issue("root"))).unwrap();
    assert!(root.who_am_i().contains(&("super".into(), "CN=root".into())));
    let mut other = fixture.connect(&server, Some(&fixture.authority.issue("other"))).unwrap();
    assert!(other.who_am_i().iter().all(|(scheme, _)| scheme != "super"));
}

#[test]
fn certificate_without_a_subject_satisfies_only_the_enforcement_of_x509() {
    let fixture = Fixture::new();
    let certificate = fixture.authority.issue_without_subject();
    let enforcing = |scheme| {
        fixture.serve(&[
            ("ssl.clientAuth", "want"),
            ("enforce.auth.enabled", "true"),
            ("enforce.auth.schemes", scheme),
        ])
    };
    let server = enforcing("x509");
    let mut client = fixture.connect(&server, Some(&certificate)).unwrap();
    assert_eq!(client.exists("/", false), ErrorCode::Ok);
    assert!(client.who_am_i().iter().all(|(scheme, _)| scheme != "x509"));
    for scheme in ["auth", "unnamed-certificate"] {
        let acl = vec![Acl { perms: Perms::ALL, id: Id::new(scheme, "") }];
        let request = CreateRequest { path: "/shared".into(), data: None, acl, flags: 0 };
        assert_eq!(client.code(OpCode::Create, &request), ErrorCode::InvalidAcl, "{scheme}");
    }
    for (server, identity) in [(server, None), (enforcing("digest"), Some(&certificate))] {
        let mut client = fixture.connect(&server, identity).unwrap();
        assert_eq!(client.exists("/", false), ErrorCode::SessionClosedRequireSaslAuth);
    }
}

#[test]
fn client_auth_setting_controls_which_certificates_are_accepted() {
    let fixture = Fixture::new();
    let identity = fixture.authority.issue("client");
    let untrusted = Authority::new("another CA").issue("client");
    let expired = fixture.authority.issue_expired("client");
    // Each array says whether the connection should succeed in four cases: no client certificate, a
    // valid one, an untrusted one and an expired one.
    let cases = [
        ("need", [false, true, false, false]),
        ("want", [true, true, false, false]),
        ("none", [true, true, true, true]),
    ];
    for (auth, expected) in cases {
        let server = fixture.serve(&[("ssl.clientAuth", auth)]);
        let presented = [None, Some(&identity), Some(&untrusted), Some(&expired)];
        for (identity, expected) in presented.into_iter().zip(expected) {
            let connected = fixture.connect(&server, identity);
            assert_eq!(connected.is_ok(), expected, "{auth} {:?}", connected.err());
        }
        let failed = expected.iter().filter(|expected| !**expected).count();
        assert_eq!(metric(&server, "zk_unsuccessful_handshake"), failed.to_string());
    }
}

#[test]
fn self_signed_certificate_is_accepted_if_it_is_in_the_trust_store() {
    let fixture = Fixture::new();
    for is_authority in [false, true] {
        let identity = self_signed("client", is_authority);
        write(fixture.path(), "trust.pem", &identity.certificate);
        let server = fixture.serve(&[]);
        let mut client = fixture.connect(&server, Some(&identity)).unwrap();
        assert!(client.who_am_i().contains(&("x509".into(), "CN=client".into())));
        let other = self_signed("client", is_authority);
        assert!(fixture.connect(&server, Some(&other)).is_err());
    }
}

#[test]
fn trusted_leaf_certificate_cannot_issue_other_certificates() {
    let fixture = Fixture::new();
    let client = Authority::without_rights("client");
    for trusted in [client.pem.clone(), format!("{}{}", fixture.authority.pem, client.pem)] {
        write(fixture.path(), "trust.pem", &trusted);
        let server = fixture.serve(&[]);
        let error = fixture.connect(&server, Some(&client.issue("root"))).map(drop).unwrap_err();
        assert!(error.to_string().contains("UnknownCA"), "{error}");
    }
}

#[test]
fn client_hostname_verification_checks_the_client_address() {
    let fixture = Fixture::new();
    let server = fixture.serve(&[("ssl.clientHostnameVerification", "true")]);
    assert!(fixture.connect(&server, Some(&fixture.authority.issue("here"))).is_ok());
    let elsewhere = fixture.authority.issue_for("there", "192.0.2.1");
    assert!(fixture.connect(&server, Some(&elsewhere)).is_err());
    let lax = [("ssl.clientHostnameVerification", "true"), ("ssl.hostnameVerification", "false")];
    assert!(fixture.connect(&fixture.serve(&lax), Some(&elsewhere)).is_ok());
}

#[test]
fn pkcs12_and_jks_stores_are_supported() {
    let trusted = std::fs::read_to_string(store("ca.pem")).unwrap();
    let password_file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(password_file.path(), "pinfold\n").unwrap();
    for (keys, trust) in [("server.p12", "trust.p12"), ("server.jks", "trust.jks")] {
        let keys = store(keys).to_str().unwrap().to_owned();
        let server = Server::builder()
            .property("ssl.keyStore.location", &keys)
            .and_then(|builder| builder.property("ssl.keyStore.password", "pinfold"))
            .and_then(|b| b.property("ssl.trustStore.location", store(trust).to_str().unwrap()))
            .and_then(|b| {
                b.property("ssl.trustStore.passwordPath", password_file.path().to_str().unwrap())
            })
            .and_then(|builder| builder.property("ssl.clientAuth", "want"))
            .and_then(|builder| builder.property("client.portUnification", "true"))
            .and_then(Builder::start)
            .unwrap();
        assert!(connect(&server.address(), &trusted, None).is_ok(), "{keys}");
    }
}

#[test]
fn x509_v1_certificates_are_supported() {
    let fixture = Fixture::new();
    let old = std::fs::read_to_string(store("version1.pem")).unwrap();
    let (key, certificate) = old.split_at(old.find("-----BEGIN CERT").unwrap());
    let identity = Issued { certificate: certificate.to_owned(), key: key.to_owned() };
    let authority = store("version1-authority.pem").to_str().unwrap().to_owned();
    let trust = [("ssl.trustStore.location", authority.as_str())];
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let server = fixture.serve(&[trust[0], ("ssl.enabledProtocols", protocol)]);
        let mut secure = fixture.connect(&server, Some(&identity)).unwrap();
        let subject = ("x509".to_owned(), "CN=old,O=Pinfold".to_owned());
        assert!(secure.who_am_i().contains(&subject), "{protocol}");
        // The server must reject the certificate if the client uses the wrong private key. It must
        // also reject the certificate if the trusted CA has the issuer's name but a different key.
        let stolen =
            Issued { certificate: identity.certificate.clone(), ..self_signed("x", false) };
        assert!(fixture.connect(&server, Some(&stolen)).is_err(), "{protocol}");
        let same_name = write(fixture.path(), "name.pem", &Authority::new("Old CA").pem);
        let same_name = [trust[0].0, same_name.to_str().unwrap()];
        let server = fixture.serve(&[(same_name[0], same_name[1])]);
        assert!(fixture.connect(&server, Some(&identity)).is_err(), "{protocol}");
        let server = fixture.serve(&[]);
        assert!(fixture.connect(&server, Some(&identity)).is_err(), "{protocol}");
    }
    let location = store("version1.pem").to_str().unwrap().to_owned();
    let with = |path: &str| fixture.builder(&[("ssl.keyStore.location", path)]).start();
    assert!(with(&location).is_ok());
    let other = format!("{certificate}{}", self_signed("x", false).key);
    let other = write(fixture.path(), "mismatch.pem", &other);
    assert!(with(other.to_str().unwrap()).is_err(), "a mismatched key should be rejected");
}

#[test]
fn unified_port_accepts_tls_and_plaintext() {
    let fixture = Fixture::new();
    let server = fixture.serve(&[("client.portUnification", "true"), ("ssl.clientAuth", "none")]);
    let mut plain = RawClient::connect(&server.address());
    plain.create("/a", "");
    let mut secure = connect(&server.address(), &fixture.authority.pem, None).unwrap();
    assert_eq!(secure.who_am_i().len(), 1);
    assert_eq!(ask(&server.address(), "ruok"), "imok");
}

/// Waits until the server has counted two failed handshakes. The counter is only updated after the
/// connection is closed.
fn wait_for_failed_handshakes(server: &Server, count: &str) {
    while metric(server, "zk_unsuccessful_handshake") != count
        || metric(server, "zk_outstanding_tls_handshake") != "0"
    {
        pinfold_testkit::pause();
    }
}

#[test]
fn tls_and_plaintext_ports_reject_the_other_protocol() {
    let fixture = Fixture::new();
    let server = fixture.serve(&[("netty.server.outstandingHandshake.limit", "1")]);
    let secure = server.secure_address().unwrap();
    let mut body = BytesMut::new();
    handshake(10_000).encode(&mut body);
    assert!(is_disconnected(secure, &frame::frame(&body)));
    // The server closes the socket before it releases the handshake's slot.
    wait_for_failed_handshakes(&server, "1");
    assert!(is_disconnected(secure, b"ruok1"));
    wait_for_failed_handshakes(&server, "2");
    let client_hello = [0x16, 3, 1, 0, 5, 1, 0, 0, 1, 0];
    assert!(is_disconnected(&server.address(), &client_hello));
    // The limit is one concurrent handshake. This connection succeeds because the failed handshakes
    // have released their slot.
    assert!(fixture.connect(&server, Some(&fixture.authority.issue("client"))).is_ok());
}

#[test]
fn stalled_handshakes_time_out() {
    let fixture = Fixture::new();
    let server = fixture.serve(&[("ssl.handshakeDetectionTimeoutMillis", "50")]);
    assert!(is_disconnected(server.secure_address().unwrap(), &[]));
    assert!(is_disconnected(server.secure_address().unwrap(), &[0x16, 3, 1]));
    wait_for_failed_handshakes(&server, "2");
}

#[test]
fn handshakes_over_the_limit_are_rejected() {
    let fixture = Fixture::new();
    let server = fixture.serve(&[("netty.server.outstandingHandshake.limit", "1")]);
    let address = server.secure_address().unwrap();
    // Open two idle connections. The first one that the server accepts uses the only handshake
    // slot, so the second one exceeds the limit.
    let sockets = [(); 2].map(|()| TcpStream::connect(address).unwrap());
    while metric(&server, "zk_tls_handshake_exceeded") == "0" {
        pinfold_testkit::pause();
    }
    assert_eq!(metric(&server, "zk_outstanding_tls_handshake"), "1");
    drop(sockets);
}

#[test]
fn changed_certificates_are_reloaded() {
    let fixture = Fixture::new();
    let server = fixture.serve(&[("client.certReload", "true"), ("ssl.clientAuth", "none")]);
    assert!(fixture.connect(&server, None).is_ok());
    let other = Authority::new("the next CA");
    write(fixture.path(), "server.pem", "not a certificate");
    assert!(fixture.connect(&server, None).is_ok(), "the old certificate should stay in use");
    write(fixture.path(), "server.pem", &format!("{}\n", other.issue("server").pem()));
    assert!(fixture.connect(&server, None).is_err());
    assert!(connect(server.secure_address().unwrap(), &other.pem, None).is_ok());
}

#[test]
fn server_trust_store_replaces_the_common_one_and_is_reloaded() {
    let fixture = Fixture::new();
    let [first, second] = ["first", "second"].map(Authority::new);
    let location = write(fixture.path(), "clients.pem", &first.pem);
    let server = fixture.serve(&[
        ("ssl.server.trustStore.location", location.to_str().unwrap()),
        ("ssl.trustStore.type", "JKS"),
        ("client.certReload", "true"),
    ]);
    let admitted = || {
        let admits = |issuer: &Authority| fixture.connect(&server, Some(&issuer.issue("app")));
        [&fixture.authority, &first, &second].map(|issuer| admits(issuer).is_ok())
    };
    assert_eq!(admitted(), [false, true, false]);
    write(fixture.path(), "clients.pem", "not a certificate");
    assert_eq!(admitted(), [false, true, false], "the old store should stay in use");
    write(fixture.path(), "clients.pem", &second.pem);
    assert_eq!(admitted(), [false, false, true]);
}

#[test]
fn missing_server_trust_store_admits_no_certificate_until_it_appears() {
    let fixture = Fixture::new();
    let clients = Authority::new("clients");
    let location = fixture.path().join("clients.pem");
    let setting = ("ssl.server.trustStore.location", location.to_str().unwrap());
    let alone = fixture.builder(&[setting, ("ssl.trustStore.location", "")]).start();
    assert!(alone.unwrap_err().to_string().starts_with(setting.0));

    let server = fixture.serve(&[setting, ("client.certReload", "true")]);
    let identities = [None, Some(fixture.authority.issue("app")), Some(clients.issue("app"))];
    let admitted = || {
        identities.each_ref().map(|identity| fixture.connect(&server, identity.as_ref()).is_ok())
    };
    assert_eq!(admitted(), [false, false, false]);
    write(fixture.path(), "clients.pem", &clients.pem);
    assert_eq!(admitted(), [false, false, true]);
}

#[test]
fn server_can_listen_on_the_tls_port_only() {
    let fixture = Fixture::new();
    let text = format!(
        "secureClientPort=0\nsecureClientPortAddress=127.0.0.1\ndataDir={}\n",
        fixture.path().join("data").display()
    );
    let config = pinfold_server::Config::parse(&text, "zoo.cfg").unwrap();
    assert_eq!((config.listen.as_str(), config.tls.listen), ("", None));
    let text = text.replace("Port=0", "Port=2281");
    let config = pinfold_server::Config::parse(&text, "zoo.cfg").unwrap();
    assert_eq!(
        (config.listen.as_str(), config.tls.listen.as_deref()),
        ("", Some("127.0.0.1:2281"))
    );
    let server = fixture.builder(&[("ssl.clientAuth", "none")]).listen("").start().unwrap();
    assert_eq!(Some(server.address().as_str()), server.secure_address());
    assert!(fixture.connect(&server, None).is_ok());
}

#[test]
fn invalid_tls_settings_are_reported_at_startup() {
    let fixture = Fixture::new();
    let startup_error = |properties: Settings| {
        let mut builder = fixture.builder(&[]);
        for (name, value) in properties {
            match builder.property(name, value) {
                Ok(next) => builder = next,
                Err(error) => return error.to_string(),
            }
        }
        match builder.start() {
            Err(error @ (ServerError::KeyStore { .. } | ServerError::Setting { .. })) => {
                error.to_string()
            }
            other => panic!("{properties:?}: {other:?}"),
        }
    };
    let p12 = store("server.p12").to_str().unwrap().to_owned();
    let damaged = write(fixture.path(), "damaged.jks", "not a store");
    let damaged = damaged.to_str().unwrap();
    let missing = "/nowhere/keys.p12";
    let key = "ssl.keyStore.location";
    let cases: [(Settings, &[&str]); 11] = [
        (&[(key, missing)], &[key, missing]),
        (&[(key, damaged)], &[key, damaged, "not a JKS or PKCS12 store"]),
        (&[(key, &p12), ("ssl.keyStore.password", "wrong")], &[key, &p12, "password"]),
        (&[(key, &p12), ("ssl.keyStore.passwordPath", "/nowhere/p")], &[key, "/nowhere/p"]),
        (&[(key, &p12), ("ssl.keyStore.type", "BCFKS")], &[key, "BCFKS"]),
        (&[(key, "keys")], &[key, "type"]),
        (&[(key, "")], &[key, "not set"]),
        (&[("ssl.trustStore.location", missing)], &["ssl.trustStore.location", missing]),
        (&[("ssl.trustStore.location", "")], &["ssl.trustStore.location", "ssl.clientAuth"]),
        (&[("ssl.ciphersuites", "TLS_NULL")], &["ssl.ciphersuites", "TLS_AES_256_GCM_SHA384"]),
        (&[("ssl.ocsp", "true")], &["ssl.ocsp", "not supported"]),
    ];
    for (properties, fragments) in cases {
        let error = startup_error(properties);
        assert!(
            fragments.iter().all(|fragment| error.contains(fragment)),
            "{properties:?}: {error}"
        );
    }
}

#[test]
fn handshake_uses_the_configured_version_and_cipher_suite() {
    let fixture = Fixture::new();
    let only = [
        ("ssl.clientAuth", "none"),
        ("ssl.enabledProtocols", "TLSv1.1,TLSv1.2"),
        ("ssl.ciphersuites", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_AES_128_GCM_SHA256"),
    ];
    let server = fixture.serve(&only);
    let mut tls = tls(server.secure_address().unwrap(), &fixture.authority.pem, None);
    tls.conn.complete_io(&mut tls.sock).unwrap();
    assert_eq!(tls.conn.protocol_version(), Some(rustls::ProtocolVersion::TLSv1_2));
    let suite = tls.conn.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(suite, rustls::CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256);
}

#[test]
fn server_names_its_issuers_and_resumes_no_tls_session() {
    /// Presents one certificate, and records the issuers of each request for it.
    #[derive(Debug)]
    struct Recorder(Arc<CertifiedKey>, std::sync::Mutex<Vec<String>>);

    impl rustls::client::ResolvesClientCert for Recorder {
        fn resolve(
            &self,
            issuers: &[&[u8]],
            _: &[rustls::SignatureScheme],
        ) -> Option<Arc<CertifiedKey>> {
            self.1.lock().unwrap().push(String::from_utf8_lossy(&issuers.concat()).into_owned());
            Some(self.0.clone())
        }

        fn has_certs(&self) -> bool {
            true
        }
    }

    let fixture = Fixture::new();
    let direct = Authority::new("direct issuer").issue("leaf");
    write(fixture.path(), "trust.pem", &format!("{}{}", fixture.authority.pem, direct.certificate));
    let server = fixture.serve(&[]);
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let chain = vec![CertificateDer::from_pem_slice(direct.certificate.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(direct.key.as_bytes()).unwrap();
    let identity = Arc::new(CertifiedKey::from_der(chain, key, &provider).unwrap());
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(fixture.authority.pem.as_bytes()).unwrap()).unwrap();
    for version in rustls::ALL_VERSIONS {
        let recorder = Arc::new(Recorder(identity.clone(), Vec::new().into()));
        let builder = ClientConfig::builder_with_provider(provider.clone());
        let builder = builder.with_protocol_versions(&[version]).unwrap();
        let builder = builder.with_root_certificates(roots.clone());
        let config = Arc::new(builder.with_client_cert_resolver(recorder.clone()));
        for _ in 0..2 {
            let session = ClientConnection::new(config.clone(), "localhost".try_into().unwrap());
            let socket = TcpStream::connect(server.secure_address().unwrap()).unwrap();
            let stream = StreamOwned::new(session.unwrap(), socket.try_clone().unwrap());
            let connection = Connection::over(stream, socket, PATIENCE).unwrap();
            Session::over(connection, &handshake(10_000)).unwrap();
        }
        let requests = recorder.1.lock().unwrap();
        assert_eq!(requests.len(), 2, "each connection must present its certificate");
        let names = ["CA", "direct issuer", "leaf"].map(|name| requests[0].contains(name));
        assert_eq!(names, [true, true, false], "{version:?}");
    }
}
