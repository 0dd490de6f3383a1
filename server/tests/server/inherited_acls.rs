//! Tests of the ACL that a znode gets if a client with credentials names none.

use pinfold_client::{Acl, Client, ClientBuilder, CreateMode, ErrorCode, MultiOp, Options, Perms};
use pinfold_server::Server;
use pinfold_state::acl::digest_id;
use pinfold_testkit::ensemble::Ensemble;

const OWNER: &str = "owner:one";
const TEAM: &str = "team:two";
const USE: i32 = Perms::ALL & !Perms::ADMIN;

fn options(address: String, credentials: &'static str) -> Options {
    Options { auth: vec![("digest".to_owned(), credentials.into())], ..Options::new(address) }
}

async fn connect(address: String, credentials: &'static str) -> Client {
    Client::connect(options(address, credentials)).await.unwrap()
}

fn entry(perms: i32, credentials: &str) -> Acl {
    Acl::new(perms, "digest", digest_id(credentials))
}

async fn create(client: &Client, path: &str, acl: &[Acl]) {
    client.create(path, "", CreateMode::Persistent, acl).await.unwrap();
}

async fn acl_of(client: &Client, path: &str) -> Vec<Acl> {
    client.get_acl(path).await.unwrap().0
}

#[tokio::test]
async fn child_gets_the_acl_of_its_parent_and_stays_usable_for_its_creator() {
    let server = Server::builder().start().unwrap();
    let owner = connect(server.address(), OWNER).await;
    let team = connect(server.address(), TEAM).await;
    let own = entry(Perms::ALL, OWNER);
    let public = Acl::new(Perms::CREATE | Perms::READ, "world", "anyone");
    let only_creates = entry(Perms::CREATE, TEAM);
    for (path, other, expected) in [
        ("/team", entry(USE, TEAM), vec![own.clone(), entry(USE, TEAM)]),
        ("/inbox", only_creates.clone(), vec![own.clone(), only_creates, entry(USE, TEAM)]),
        ("/public", public, Acl::open_unsafe()),
    ] {
        create(&owner, path, &[own.clone(), other]).await;
        let child = format!("{path}/child");
        create(&team, &child, &Acl::client_default()).await;
        assert_eq!(acl_of(&owner, &child).await, expected, "{path}");
    }
}

#[tokio::test]
async fn every_kind_of_create_inherits_in_the_order_of_the_session() {
    let server = Server::builder().property("extendedTypesEnabled", "true").unwrap();
    let server = server.start().unwrap();
    let client = Client::connect(Options::new(server.address())).await.unwrap();
    let unnamed = Acl::client_default();
    let op = |path, acl: &[Acl]| MultiOp::create(path, "", CreateMode::Persistent, acl);

    // None of these calls waits for the one before it.
    let _login = client.add_auth("digest", OWNER);
    let _parent = client.create("/a", "", CreateMode::Persistent, &Acl::creator_all());
    let _ephemeral = client.create("/a/ephemeral", "", CreateMode::Ephemeral, &unnamed);
    let _container = client.create("/a/container", "", CreateMode::Container, &unnamed);
    let _ttl = client.create_ttl("/a/ttl", "", CreateMode::PersistentTtl, &unnamed, 3_600_000);
    let open = op("/b/open", &Acl::open_unsafe());
    let ops =
        vec![op("/b", &Acl::creator_all()), op("/b/c", &unnamed), op("/b/c/d", &unnamed), open];
    client.multi(ops).await.unwrap();

    let stranger = Client::connect(Options::new(server.address())).await.unwrap();
    for path in ["/a/ephemeral", "/a/container", "/a/ttl", "/b/c", "/b/c/d"] {
        assert!(stranger.get(path).await.unwrap_err().is(ErrorCode::NoAuth), "{path}");
    }
    stranger.get("/b/open").await.unwrap();
}

#[tokio::test]
async fn default_acl_and_set_acl_never_inherit() {
    let server = Server::builder().start().unwrap();
    let builder = ClientBuilder::from(options(server.address(), OWNER));
    let open = builder.with_default_acl(Acl::open_unsafe()).connect().await.unwrap();
    create(&open, "/a", &Acl::creator_all()).await;
    create(&open, "/a/b", &Acl::client_default()).await;
    assert_eq!(acl_of(&open, "/a/b").await, Acl::open_unsafe());

    let owner = connect(server.address(), OWNER).await;
    create(&owner, "/a/c", &Acl::client_default()).await;
    owner.set_acl("/a/c", &Acl::client_default(), -1).await.unwrap();
    assert_eq!(acl_of(&owner, "/a/c").await, Acl::open_unsafe());
}

#[tokio::test]
async fn request_that_the_client_accepts_fits_the_server_with_its_mark() {
    let server = Server::builder().start().unwrap();
    let owner = connect(server.address(), OWNER).await;
    let unnamed = Acl::client_default();
    for size in (0..owner.options().max_request).rev() {
        match owner.create("/a", vec![0; size], CreateMode::Persistent, &unnamed).await {
            Ok(_) => break,
            Err(error) => assert!(error.is(ErrorCode::BadArguments), "{error}"),
        }
    }
}

#[test]
fn first_child_is_private_while_a_member_is_down() {
    let mut ensemble = Ensemble::with(3, "");
    // The servers that start again have never heard from the third.
    for index in 0..3 {
        ensemble.stop(index);
    }
    for index in 0..2 {
        ensemble.start(index);
    }

    let runtime = tokio::runtime::Runtime::new().unwrap();
    for index in 0..2 {
        ensemble.connect(index);
        runtime.block_on(async {
            let owner = connect(ensemble.address(index), OWNER).await;
            let (parent, child) = (format!("/{index}"), format!("/{index}/child"));
            create(&owner, &parent, &Acl::creator_all()).await;
            create(&owner, &child, &Acl::client_default()).await;
            assert_eq!(acl_of(&owner, &child).await, [entry(Perms::ALL, OWNER)], "server {index}");
        });
    }
}
