//! Tests of SASL DIGEST-MD5, other authentication schemes and mandatory authentication.

use bytes::Bytes;
use pinfold_proto::digest_md5::{Answer, SERVER, SERVICE};
use pinfold_proto::records::{CreateRequest, GetSaslRequest, SetSaslResponse};
use pinfold_proto::{Acl, ErrorCode, Id, OpCode, jute};
use pinfold_server::{Server, ServerError};
use pinfold_testkit::RawClient;
use pinfold_testkit::wire::{self, Reply};

const JAAS: &str = r#"
Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required
        user_super="adminsecret"
        user_bob="bobsecret";
};
"#;
const PROVIDER: (&str, &str) =
    ("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider");

/// Starts a server with the users in `JAAS`. Also returns the directory that holds the JAAS file.
fn serve(properties: &[(&str, &str)]) -> (Server, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let jaas = dir.path().join("jaas.conf");
    std::fs::write(&jaas, JAAS).unwrap();
    let mut builder = Server::builder()
        .property("java.security.auth.login.config", jaas.to_str().unwrap())
        .unwrap();
    for (name, value) in [PROVIDER].iter().chain(properties) {
        builder = builder.property(name, value).unwrap();
    }
    (builder.start().unwrap(), dir)
}

fn send_token(client: &mut RawClient, token: &[u8]) -> Reply {
    let token = Some(Bytes::copy_from_slice(token));
    client.call(OpCode::Sasl, &GetSaslRequest { token })
}

fn reply_token(reply: &Reply) -> Option<Bytes> {
    reply.record::<SetSaslResponse>().unwrap().token
}

fn respond_to(challenge: &[u8], user: &str, password: &str) -> Answer {
    Answer::new(challenge, user, password, &format!("{SERVICE}/{SERVER}"), "cn").unwrap()
}

/// Performs a complete DIGEST-MD5 exchange and returns the server's final reply.
fn log_in(client: &mut RawClient, user: &str, password: &str) -> Reply {
    let asked = send_token(client, b"");
    assert_eq!((asked.err, asked.zxid), (0, 0));
    let answer = respond_to(&reply_token(&asked).unwrap(), user, password);
    let reply = send_token(client, answer.response.as_bytes());
    if let Some(proof) = reply_token(&reply) {
        answer.check(&proof).unwrap();
    }
    reply
}

/// Asserts that a SASL exchange failed as it does in ZooKeeper, which sends the error code with a
/// null token and then closes the connection.
fn assert_sasl_failed(mut client: RawClient, reply: &Reply, code: ErrorCode) {
    assert_eq!((reply.err, reply.zxid), (code.code(), 0));
    assert_eq!(reply.body.as_ref(), [0xff; 4]);
    assert!(client.frame().is_none(), "the connection should be closed");
}

fn create(path: &str, scheme: &str, id: &str) -> CreateRequest {
    let acl = vec![Acl { perms: 31, id: Id::new(scheme, id) }];
    CreateRequest { path: path.to_owned(), data: None, acl, flags: 0 }
}

#[test]
fn jaas_user_gets_a_sasl_identity() {
    let (server, _folder) = serve(&[]);
    let mut bob = RawClient::connect(&server.address());
    assert_eq!(log_in(&mut bob, "bob", "bobsecret").err, 0);
    assert!(bob.who_am_i().contains(&("sasl".into(), "bob".into())));
    assert_eq!(bob.code(OpCode::Create, &create("/a", "auth", "")), ErrorCode::Ok);
    assert_eq!(bob.code(OpCode::Create, &create("/b", "sasl", "a@b@c")), ErrorCode::InvalidAcl);
    bob.set("/a", "1");
    let mut other = RawClient::connect(&server.address());
    let write = wire::set("/a", "2", -1);
    assert_eq!(other.code(OpCode::SetData, &write), ErrorCode::NoAuth);
    // As in ZooKeeper, the SASL user named `super` matches every `sasl` ACL entry.
    log_in(&mut other, "super", "adminsecret");
    assert_eq!(other.code(OpCode::SetData, &write), ErrorCode::Ok);
}

#[test]
fn super_user_bypasses_acls() {
    let (server, _folder) = serve(&[("superUser", "bob")]);
    let mut owner = RawClient::connect(&server.address());
    owner.auth("digest", "a:b");
    assert_eq!(owner.code(OpCode::Create, &create("/a", "auth", "")), ErrorCode::Ok);
    let mut bob = RawClient::connect(&server.address());
    log_in(&mut bob, "bob", "bobsecret");
    bob.delete("/a");
}

#[test]
fn invalid_credentials_fail_and_close_the_connection() {
    let (server, _folder) = serve(&[]);
    for (user, password) in [("bob", "wrong"), ("eve", "bobsecret"), ("bob", "")] {
        let mut client = RawClient::connect(&server.address());
        let reply = log_in(&mut client, user, password);
        assert_sasl_failed(client, &reply, ErrorCode::AuthFailed);
    }
    for garbage in [&b"garbage"[..], b"", b"username=\"bob\"", &[0xff; 40], &[b'a'; 5000]] {
        let mut client = RawClient::connect(&server.address());
        send_token(&mut client, b"");
        let reply = send_token(&mut client, garbage);
        assert_sasl_failed(client, &reply, ErrorCode::AuthFailed);
    }
    let mut client = RawClient::connect(&server.address());
    let reply = client.call_raw(OpCode::Sasl.code(), &[0, 0]);
    assert_eq!(reply.err, ErrorCode::AuthFailed.code());
    assert!(client.frame().is_none());
}

#[test]
fn challenge_response_cannot_be_replayed() {
    let (server, _folder) = serve(&[]);
    let mut first = RawClient::connect(&server.address());
    let challenge = reply_token(&send_token(&mut first, b"")).unwrap();
    let answer = respond_to(&challenge, "bob", "bobsecret").response;
    let mut second = RawClient::connect(&server.address());
    assert_ne!(reply_token(&send_token(&mut second, b"")).unwrap(), challenge);
    let replayed = send_token(&mut second, answer.as_bytes());
    assert_sasl_failed(second, &replayed, ErrorCode::AuthFailed);
    assert_eq!(send_token(&mut first, answer.as_bytes()).err, 0);
    let again = send_token(&mut first, answer.as_bytes());
    assert_sasl_failed(first, &again, ErrorCode::AuthFailed);
}

#[test]
fn sasl_reply_is_ordered_after_earlier_requests() {
    let (server, _folder) = serve(&[]);
    let mut client = RawClient::connect(&server.address());
    let write = client.send(OpCode::Create, &wire::create("/a", "x", 0));
    let asked = client.send(OpCode::Sasl, &GetSaslRequest { token: Some(Bytes::new()) });
    assert_eq!(client.reply().unwrap().xid, write);
    assert_eq!(client.reply().unwrap().xid, asked);
}

#[test]
fn failed_client_continues_unauthenticated_if_allowed() {
    let (server, _folder) = serve(&[("allowSaslFailedClients", "true")]);
    let mut client = RawClient::connect(&server.address());
    let reply = log_in(&mut client, "bob", "wrong");
    assert_eq!((reply.err, reply.body.as_ref()), (0, &[0xff; 4][..]));
    assert!(client.who_am_i().iter().all(|(scheme, _)| scheme == "ip"));
}

#[test]
fn sasl_is_disabled_without_users_or_in_fips_mode() {
    let off = [("fips-mode", "true")];
    for server in [Server::start().unwrap(), serve(&off).0] {
        let mut client = RawClient::connect(&server.address());
        // ZooKeeper responds with success and a null token, which its clients treat as a failure.
        let answer = send_token(&mut client, b"");
        assert_eq!((answer.err, answer.body.as_ref()), (0, &[0xff; 4][..]));
        assert!(client.who_am_i().iter().all(|(scheme, _)| scheme == "ip"));
    }
    // These schemes are disabled, so no client could ever match an ACL entry that uses them.
    let server = Server::start().unwrap();
    let mut client = RawClient::connect(&server.address());
    for scheme in ["sasl", "x509"] {
        let code = client.code(OpCode::Create, &create("/a", scheme, "CN=a"));
        assert_eq!(code, ErrorCode::InvalidAcl);
    }
}

#[test]
fn required_sasl_rejects_requests_before_login() {
    let required = [
        [("sessionRequireClientSASLAuth", "true"), ("x", "")],
        [("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "digest, sasl")],
    ];
    for properties in required {
        let (server, _folder) = serve(&properties);
        let requests = [
            (OpCode::Create, jute::to_bytes(&wire::create("/a", "", 0))),
            (OpCode::Exists, Bytes::from_static(b"garbage")),
            (OpCode::CloseSession, Bytes::new()),
            (OpCode::Ping, Bytes::new()),
        ];
        for (op, body) in requests {
            let mut client = RawClient::connect(&server.address());
            let (_, bytes) = client.session.encode(op.code(), &body);
            client.send_bytes(&bytes);
            let frame = client.frame().unwrap();
            let code = ErrorCode::SessionClosedRequireSaslAuth.code();
            assert_eq!(frame[4..], [&[0; 8][..], &code.to_be_bytes()].concat(), "{op:?}");
            assert!(client.frame().is_none());
        }
        let mut client = RawClient::connect(&server.address());
        let reply = log_in(&mut client, "bob", "wrong");
        assert_sasl_failed(client, &reply, ErrorCode::SessionClosedRequireSaslAuth);
        let mut client = RawClient::connect(&server.address());
        log_in(&mut client, "bob", "bobsecret");
        client.create("/a", "");
    }
}

#[test]
fn digest_scheme_can_be_required() {
    let builder = Server::builder().property("enforce.auth.enabled", "true").unwrap();
    let server = builder.property("enforce.auth.schemes", "digest").unwrap().start().unwrap();
    let mut client = RawClient::connect(&server.address());
    client.auth("digest", "a:b");
    client.create("/a", "");
}

#[test]
fn digest_scheme_can_be_disabled() {
    let off = ("zookeeper.DigestAuthenticationProvider.enabled", "false");
    let server = Server::builder().property(off.0, off.1).unwrap().start().unwrap();
    let mut client = RawClient::connect(&server.address());
    let write = create("/a", "digest", "a:b");
    assert_eq!(client.code(OpCode::Create, &write), ErrorCode::InvalidAcl);
    assert_eq!(client.auth("digest", "a:b"), Some(ErrorCode::AuthFailed));
}

#[test]
fn invalid_authentication_settings_prevent_startup() {
    let start = |properties: &[(&str, &str)]| {
        let mut builder = Server::builder();
        for (name, value) in properties {
            builder = builder.property(name, value).unwrap();
        }
        builder.start().map(drop).unwrap_err().to_string()
    };
    assert!(start(&[("enforce.auth.enabled", "true")]).contains("enforce.auth.schemes"));
    let unknown = [("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "kerberos")];
    assert!(start(&unknown).contains("kerberos"));
    assert!(start(&[("sessionRequireClientSASLAuth", "true")]).contains("sasl"));
    let login = "java.security.auth.login.config";
    assert!(start(&[(login, "/nowhere/jaas.conf")]).contains("/nowhere/jaas.conf"));
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("jaas.conf");
    std::fs::write(&path, JAAS).unwrap();
    let path = path.to_str().unwrap();
    assert!(start(&[(login, path), ("zookeeper.sasl.serverconfig", "Zoo")]).contains("Zoo"));
    // A JAAS file without a `Server` section is not an error unless SASL is required.
    std::fs::write(path, "Client { };").unwrap();
    let data = dir.path().join("data");
    let builder = Server::builder().listen("127.0.0.1:0").data_dir(data);
    assert!(builder.property(login, path).unwrap().start().is_ok());
    let needed = [PROVIDER, (login, path), ("sessionRequireClientSASLAuth", "true")];
    assert!(start(&needed).contains("Server"));
    std::fs::write(path, "Server {").unwrap();
    let error = start(&[(login, path)]);
    assert!(error.contains(path), "{error}");
}

#[test]
fn wrong_ensemble_name_closes_the_connection_without_a_reply() {
    let class = "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider";
    let (server, _folder) = serve(&[("authProvider.2", class), ("ensembleAuthName", "one, two")]);
    let authenticate = |name: &str| RawClient::connect(&server.address()).auth("ensemble", name);
    for name in ["", "one", "two"] {
        assert_eq!(authenticate(name), Some(ErrorCode::Ok), "{name}");
    }
    assert_eq!(authenticate("three"), None);
    let (server, _folder) = serve(&[]);
    let refused = RawClient::connect(&server.address()).auth("ensemble", "one");
    assert_eq!(refused, Some(ErrorCode::AuthFailed), "the scheme should require its provider");
}

#[test]
fn passwords_are_hashed_with_the_configured_algorithm() {
    for (algorithm, hash) in [
        ("SHA1", "D/InIHSb7yEEbrWz8b9l71RjZJU="),
        ("SHA-256", "wjySwxg860UATFtciuZ1lpzrCHrPeov6SPu/ZD56uig="),
        (
            "SHA-512",
            "cMAGk13FCMtJkaVQImGEKhjqoGELCiVjYdIhiD8stB1FnIpdGeFvKwAHh5mf4tUYmBR2ZY9181dZTXEHMlkVhg\
             ==",
        ),
        ("SHA3-256", "cRy/KPYuDpW/dtsepniTMpuiuupnWgdU9txltIfv3hA="),
    ] {
        let (server, _folder) = serve(&[
            ("DigestAuthenticationProvider.digestAlg", algorithm),
            ("DigestAuthenticationProvider.superDigest", &format!("super:{hash}")),
        ]);
        let mut client = RawClient::connect(&server.address());
        assert_eq!(client.auth("digest", "super:test"), Some(ErrorCode::Ok));
        let is_super = client.who_am_i().iter().any(|(scheme, _)| scheme == "super");
        assert!(is_super, "{algorithm}");
    }
}

/// Starts a server that requires SASL, and whose JAAS section has these `options`.
fn serve_users(options: &str, properties: &[(&str, &str)]) -> Result<Server, ServerError> {
    let jaas = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&jaas, format!("Server {{ module required\n{options}; }};")).unwrap();
    let mut builder = Server::builder()
        .property("java.security.auth.login.config", jaas.path().to_str().unwrap())?
        .property("sessionRequireClientSASLAuth", "true")?;
    for (name, value) in properties {
        builder = builder.property(name, value)?;
    }
    builder.start()
}

fn can_log_in(server: &Server, user: &str, password: &str) -> bool {
    log_in(&mut RawClient::connect(&server.address()), user, password).err == 0
}

#[test]
fn placeholder_disables_only_its_user() {
    let server = serve_users(r#"user_bob="secret" user_spare="${spare}""#, &[]).unwrap();
    assert!(can_log_in(&server, "bob", "secret"));
    assert!(!can_log_in(&server, "spare", "${spare}"));
    assert!(!can_log_in(&server, "spare", ""));
}

#[test]
fn server_refuses_to_start_if_placeholders_disable_every_user() {
    let error = serve_users(r#"user_bob="${hidden}""#, &[]).unwrap_err().to_string();
    assert!(error.contains("line 2: the password of bob") && !error.contains("hidden"), "{error}");
}

#[test]
fn super_password_replaces_a_placeholder() {
    let properties = [("SASLAuthenticationProvider.superPassword", "secret")];
    let server = serve_users(r#"user_super="${super}""#, &properties).unwrap();
    assert!(can_log_in(&server, "super", "secret"));
    assert!(!can_log_in(&server, "super", "${super}"));
}
