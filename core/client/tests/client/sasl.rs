//! Tests SASL authentication, which must run on every connection before any other request.

use std::net::TcpListener;

use bytes::{Bytes, BytesMut};
use pinfold_client::{Acl, Client, CreateMode, ErrorCode, Id, Options, Perms, Sasl, SessionState};
use pinfold_proto::jute;
use pinfold_proto::records::{ConnectResponse, ReplyHeader, RequestHeader, SetSaslResponse};
use pinfold_server::embedded::Server;
use pinfold_testkit::raw_client::PATIENCE;
use pinfold_testkit::wire::Connection;
use tempfile::TempDir;

use crate::options;

const JAAS: &str = r#"Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="secret";
};"#;

/// Starts a server that has one SASL user. The data is stored in `dir`, so a restart keeps it.
fn serve(dir: &TempDir, address: &str, properties: &[(&str, &str)]) -> Server {
    let jaas = dir.path().join("jaas.conf");
    std::fs::write(&jaas, JAAS).unwrap();
    let mut builder = Server::builder()
        .listen(address)
        .data_dir(dir.path().join("data"))
        .property("java.security.auth.login.config", jaas.to_str().unwrap())
        .unwrap();
    let provider = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
    for (name, value) in [("authProvider.sasl", provider)].iter().chain(properties) {
        builder = builder.property(name, value).unwrap();
    }
    builder.start().unwrap()
}

fn with_sasl(hosts: String, user: &str, password: &str) -> Options {
    Options { sasl: Some(Sasl::digest_md5(user, password)), ..options(hosts) }
}

#[tokio::test]
async fn the_client_authenticates_again_after_reconnecting() {
    let dir = tempfile::tempdir().unwrap();
    let required = [("sessionRequireClientSASLAuth", "true")];
    let server = serve(&dir, "127.0.0.1:0", &required);
    let address = server.address();
    let client = Client::connect(with_sasl(address.clone(), "bob", "secret")).await.unwrap();
    let mine = [Acl { perms: Perms::ALL, id: Id::new("auth", "") }];
    client.create("/mine", "1", CreateMode::Persistent, &mine).await.unwrap();
    let (acl, _) = client.get_acl("/mine").await.unwrap();
    assert_eq!(acl[0].id, Id::new("sasl", "bob"));
    let (_, _, mut watch) = client.get_watch("/mine").await.unwrap();
    let mut states = client.states();
    drop(server);
    states.wait_for(|state| *state == SessionState::Suspended).await.unwrap();
    let server = serve(&dir, &address, &required);
    let settled = states.wait_for(|state| state.is_connected() || state.is_final()).await.unwrap();
    assert!(settled.is_connected(), "{settled:?}");
    drop(settled);
    // The server restores the watch only if the client has authenticated first.
    client.set("/mine", "2", -1).await.unwrap();
    assert!(watch.next().await.is_some());
    drop(server);
}

#[tokio::test]
async fn wrong_credentials_are_not_retried() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve(&dir, "127.0.0.1:0", &[]);
    for (user, password) in [("bob", "wrong"), ("eve", "secret")] {
        let client = Client::start(with_sasl(server.address(), user, password), None).unwrap();
        let error = client.connected().await.unwrap_err();
        assert!(error.is(ErrorCode::AuthFailed), "{error}");
        assert!(error.message().contains("SASL authentication failed"), "{error}");
        assert_eq!(client.state(), SessionState::AuthFailed);
        let error = client.get("/").await.unwrap_err();
        assert!(error.message().contains("SASL authentication failed"), "{error}");
    }
}

#[tokio::test]
async fn the_client_does_not_fall_back_to_an_anonymous_session() {
    let server = Server::start().unwrap();
    let error = Client::connect(with_sasl(server.address(), "bob", "secret")).await.unwrap_err();
    assert!(error.is(ErrorCode::AuthFailed), "{error}");
    assert!(error.message().contains("no SASL users"), "{error}");
}

#[tokio::test]
async fn connecting_without_sasl_fails_if_the_server_requires_it() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve(&dir, "127.0.0.1:0", &[("sessionRequireClientSASLAuth", "true")]);
    let error = Client::connect(options(server.address())).await.unwrap_err();
    assert!(error.is(ErrorCode::AuthFailed), "{error}");
    assert!(error.message().contains("requires SASL authentication"), "{error}");
}

#[test]
fn debug_output_omits_the_password() {
    let options = with_sasl(String::new(), "bob", "secret");
    assert!(!format!("{options:?}").contains("secret"));
}

/// Starts a fake server that accepts one connection and grants it a session. The server replies to
/// each SASL request with the next error code and token from `steps`, ignoring the request's
/// content.
fn fake_server(steps: Vec<(i32, Option<&'static str>)>) -> (String, std::thread::JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let thread = std::thread::spawn(move || {
        let mut connection = Connection::of(listener.accept().unwrap().0, PATIENCE).unwrap();
        connection.frame().unwrap();
        let session = ConnectResponse {
            protocol_version: 0,
            timeout_ms: 10_000,
            session_id: 1,
            password: Some(Bytes::from_static(&[1; 16])),
            read_only: Some(false),
        };
        let mut body = BytesMut::new();
        session.encode(&mut body);
        connection.send_frame(&body).unwrap();
        for (err, token) in steps {
            let body = connection.frame().unwrap();
            let (header, _) = jute::from_bytes_prefix::<RequestHeader>(&body).unwrap();
            let token = token.map(|text| Bytes::from_static(text.as_bytes()));
            let mut response = BytesMut::new();
            jute::write(&mut response, &ReplyHeader { xid: header.xid, zxid: 0, err });
            jute::write(&mut response, &SetSaslResponse { token });
            connection.send_frame(&response).unwrap();
        }
    });
    (address, thread)
}

#[tokio::test]
async fn invalid_sasl_responses_fail_authentication() {
    const CHALLENGE: &str = "realm=\"zk-sasl-md5\",nonce=\"n\",charset=utf-8,algorithm=md5-sess";
    let cases = [
        (vec![(0, Some(CHALLENGE)), (0, Some("rspauth=00000000000000000000000000000000"))], "know"),
        (vec![(0, Some(CHALLENGE)), (0, None)], "no proof"),
        (vec![(0, Some(CHALLENGE)), (-115, None)], "AUTH_FAILED"),
        (vec![(0, Some("nonsense"))], "without a value"),
        (vec![(0, Some("nonce=\"n\",algorithm=md5-sess,qop=\"auth-conf\""))], "auth-conf"),
        (vec![(0, None)], "no SASL users"),
        (vec![(-6, None)], "does not support SASL"),
    ];
    for (steps, reason) in cases {
        let (address, thread) = fake_server(steps);
        let error = Client::connect(with_sasl(address, "bob", "secret")).await.unwrap_err();
        assert!(error.is(ErrorCode::AuthFailed), "{error}");
        assert!(error.message().contains(reason), "{reason}: {error}");
        thread.join().unwrap();
    }
}

#[tokio::test]
async fn changes_that_only_its_identity_may_read_reach_a_client_that_reconnects() {
    use pinfold_client::EventKind::{ChildrenChanged, Created, DataChanged};
    use pinfold_server::embedded::Link;

    let dir = tempfile::tempdir().unwrap();
    let server = serve(&dir, "127.0.0.1:0", &[]);
    let mine = [Acl { perms: Perms::ALL, id: Id::new("auth", "") }];
    for root in ["/sasl", "/option", "/added"] {
        let connect = async || {
            let mut options = options(server.address());
            match root {
                "/sasl" => options.sasl = Some(Sasl::digest_md5("bob", "secret")),
                "/option" => options.auth.push(("digest".to_owned(), "bob:secret".into())),
                _ => {}
            }
            let client = Client::connect(options).await.unwrap();
            if root == "/added" {
                client.add_auth("digest", "bob:secret").await.unwrap();
            }
            client
        };
        let (writer, watcher) = (connect().await, connect().await);
        let child = format!("{root}/child");
        writer.create(root, "", CreateMode::Persistent, &mine).await.unwrap();
        let (_, _, data) = watcher.get_watch(root).await.unwrap();
        let (_, _, children) = watcher.get_children_watch(root).await.unwrap();
        let (_, existence) = watcher.exists_watch(&child).await.unwrap();

        let session = watcher.session().map(|session| session.id);
        server.set_link(session, Link::Cut);
        watcher.states().wait_for(|state| *state == SessionState::Suspended).await.unwrap();
        writer.set(root, "new", -1).await.unwrap();
        writer.create(&child, "", CreateMode::Persistent, &mine).await.unwrap();
        server.set_link(session, Link::Open);

        for (mut watch, kind) in
            [(data, DataChanged), (children, ChildrenChanged), (existence, Created)]
        {
            let event = tokio::time::timeout(PATIENCE, watch.next()).await.expect(root);
            assert_eq!(event.unwrap().kind, kind, "{root}");
        }
    }
}
