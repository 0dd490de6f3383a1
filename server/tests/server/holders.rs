//! Tests of the sessions' names, and of the console's API for elections, locks and partitioners.

use std::time::Duration;

use pinfold_client::{Acl, Client, CreateMode, Options};
use pinfold_proto::internal::{GET_OWNER_NAME, SET_CLIENT_NAME};
use pinfold_proto::{ErrorCode, OpCode, Stat};
use pinfold_recipes::{Group, Lock, Master, MasterOptions, Partitioner};
use pinfold_server::Server;
use pinfold_system::internal::process_name;
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::http::request;
use pinfold_testkit::process::SUPER_DIGEST;
use pinfold_testkit::wire::handshake;
use pinfold_testkit::{RawClient, wait_until};
use serde_json::{Value, json};

use crate::console::serve;

const EPHEMERAL: i32 = 1;
const SUPER: &str = "super:admin";

fn set_name(client: &mut RawClient, name: &str) {
    assert_eq!(client.code(OpCode::Exists, &("/", false, SET_CLIENT_NAME, name)), ErrorCode::Ok);
}

fn owner_name(client: &mut RawClient, path: &str) -> Option<String> {
    client.call(OpCode::Sync, &(path,));
    client.ask::<(Stat, Option<String>)>(OpCode::Exists, &(path, false, GET_OWNER_NAME)).1
}

fn assert_named_everywhere(ensemble: &Ensemble, path: &str, name: &str) {
    for index in 0..ensemble.servers.len() {
        let mut reader = ensemble.connect(index);
        wait_until(&format!("the owner is {name}"), || {
            owner_name(&mut reader, path).as_deref() == Some(name)
        });
    }
}

fn call(server: &Server, user: &str, route: &str) -> (u16, Value) {
    let authorization = format!("digest {user}");
    let headers = [("Authorization", authorization.as_str())];
    let path = format!("/console/api/{route}");
    let reply = request(server.admin_address().unwrap(), "GET", &path, &headers, b"").unwrap();
    (reply.status, serde_json::from_slice(&reply.body).unwrap())
}

fn listed_paths(server: &Server, user: &str, route: &str) -> Value {
    let (_, list) = call(server, user, route);
    list["recipes"].as_array().unwrap().iter().map(|recipe| recipe["path"].clone()).collect()
}

async fn connect_as(server: &Server, credentials: &'static str) -> Client {
    let mut options = Options::new(server.address());
    options.auth = vec![("digest".to_owned(), credentials.into())];
    options.default_acl = Acl::creator_all();
    Client::connect(options).await.unwrap()
}

#[test]
fn every_member_names_a_crashed_client_even_after_all_have_restarted() {
    let mut ensemble = Ensemble::mixed(3, 1, "maxSessionTimeout=600000\n");
    let mut holder = ensemble.open(0, &handshake(600_000));
    set_name(&mut holder, "web-1-42");
    holder.create_mode("/held", EPHEMERAL);
    drop(holder);
    assert_named_everywhere(&ensemble, "/held", "web-1-42");

    for index in 0..4 {
        ensemble.stop(index);
        ensemble.start(index);
        assert_named_everywhere(&ensemble, "/held", "web-1-42");
    }
}

#[test]
fn name_and_address_follow_a_session_to_another_member() {
    let settings = format!(
        "admin.enableServer=true\nadmin.serverPort=0\n\
         DigestAuthenticationProvider.superDigest={SUPER_DIGEST}\n"
    );
    let ensemble = Ensemble::with(3, &settings);
    let mut first = ensemble.connect(0);
    first.create_mode("/held", EPHEMERAL);
    assert_eq!(owner_name(&mut first, "/held"), None);
    set_name(&mut first, "zebra");
    assert_named_everywhere(&ensemble, "/held", "zebra");

    let mut second = first.attach(&ensemble.address(1)).unwrap();
    assert_eq!(owner_name(&mut second, "/held").unwrap(), "zebra");
    set_name(&mut second, "ant");
    assert_named_everywhere(&ensemble, "/held", "ant");

    let session = |index: usize| {
        let (_, list) = call(ensemble.servers[index].as_ref().unwrap(), SUPER, "sessions");
        let mut sessions = list["sessions"].as_array().unwrap().iter();
        sessions.find(|it| it["session"] == format!("{:#x}", second.id())).unwrap().clone()
    };
    let address = session(1)["client"].clone();
    assert!(address.is_string());
    for index in 0..3 {
        let session = session(index);
        assert_eq!((&session["name"], &session["address"]), (&json!("ant"), &address));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn team_sees_only_its_own_recipes_and_no_addresses() {
    let server = serve(&[("pinfold.consoleTeamLogin", "true")]);
    let ann = connect_as(&server, "ann:one").await;
    let bob = connect_as(&server, "bob:two").await;
    let hold = Lock::new(ann.clone(), "/ann/lock").acquire("".into()).await.unwrap();
    let _member = Group::new(bob.clone(), "/bob/group").join("b", "".into(), 1).await.unwrap();
    // Others can list this lock, but cannot read its holder.
    ann.create("/open", "", CreateMode::Persistent, &Acl::open_unsafe()).await.unwrap();
    let _in_open = Lock::new(ann.clone(), "/open").acquire("".into()).await.unwrap();
    // Others can read this lock, but cannot find it.
    let open = Acl::open_unsafe();
    ann.create("/ann/open", "", CreateMode::Persistent, &open).await.unwrap();
    ann.create("/ann/open/a-write-", "", CreateMode::EphemeralSequential, &open).await.unwrap();

    assert_eq!(listed_paths(&server, "bob:two", "holders"), json!(["/bob/group"]));
    assert_eq!(
        listed_paths(&server, "ann:one", "holders"),
        json!(["/ann/lock", "/ann/open", "/open"])
    );
    for path in ["/ann/lock", "/ann/missing", "/open"] {
        assert_eq!(call(&server, "bob:two", &format!("recipe?path={path}")).0, 403, "{path}");
    }
    let mut stranger = RawClient::connect(&server.address());
    let code = stranger.code(OpCode::Exists, &(hold.path(), false, GET_OWNER_NAME));
    assert_eq!(code, ErrorCode::NoAuth);

    for route in ["holders?filter=ann/lock", "recipe?path=/ann/lock"] {
        let holder = |user| call(&server, user, route).1["recipes"][0]["holders"][0].take();
        assert_eq!(holder("ann:one")["client"], process_name());
        assert!(!call(&server, "ann:one", route).1.to_string().contains("127.0.0.1"));
        assert!(holder(SUPER)["address"].as_str().unwrap().starts_with("127.0.0.1:"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn list_starts_with_what_needs_attention_however_many_recipes_there_are() {
    let server = serve(&[]);
    let client = Client::connect(Options::new(server.address())).await.unwrap();
    let _master = Master::start(&client, "/a-queue", MasterOptions::new("m")).await.unwrap();
    let mut holder = RawClient::connect(&server.address());
    let mut join = |path: &str, contenders: usize| {
        holder.create(path, "");
        for _ in 0..contenders {
            holder.create_mode(&format!("{path}/a-write-"), 3);
        }
    };
    (0..600).for_each(|index| join(&format!("/calm-{index:03}"), 1));
    join("/wait-longer", 2);
    // The times of znodes have a resolution of a millisecond.
    std::thread::sleep(Duration::from_millis(2));
    join("/wait", 2);
    // A member without capacity leaves the item without an owner.
    let _member = Partitioner::start(&client, "/z", "a", ["x".to_owned()], 0).await.unwrap();

    let paths = listed_paths(&server, SUPER, "holders");
    let paths = paths.as_array().unwrap();
    assert_eq!(paths[..4], ["/z", "/wait-longer", "/wait", "/calm-000"]);
    assert_eq!((paths.len(), &call(&server, SUPER, "holders").1["more"]), (500, &json!(true)));
    assert_eq!(listed_paths(&server, SUPER, "holders?filter=599"), json!(["/calm-599"]));
    assert_eq!(call(&server, SUPER, "recipe?path=calm").0, 400);
}
