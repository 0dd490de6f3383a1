//! Calls every route of the admin server as every kind of caller, directly and through nginx.

use std::collections::BTreeSet;
use std::path::Path;

use Level::{Administrator, Operator, Paths, Public};
use User::{Anonymous, Named, Ordinary, Super, WrongPassword};
use pinfold_proto::records::{SetAclRequest, StatResponse};
use pinfold_proto::{Acl, OpCode};
use pinfold_server::Server;
use pinfold_testkit::RawClient;
use pinfold_testkit::http::{get, request};
use pinfold_testkit::process::SUPER_DIGEST;
use serde_json::Value;
use xtask::build::third_party::start_nginx;

/// The level of access that a route requires. Each level includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Level {
    Public,
    /// Administrators, and callers that the server trusts because they look local.
    Operator,
    /// Administrators, and callers that look local if the setting explicitly trusts them.
    Paths,
    Administrator,
}

/// Every route of the admin server. A route that is missing here fails the tests.
const ROUTES: &[(&str, Level)] = &[
    ("GET /livez", Public),
    ("GET /readyz", Public),
    ("GET /commands", Public),
    ("GET /commands/configuration", Operator),
    ("GET /commands/connection_stat_reset", Operator),
    ("GET /commands/connections", Operator),
    ("GET /commands/dirs", Public),
    ("GET /commands/dump", Paths),
    ("GET /commands/environment", Operator),
    ("GET /commands/get_trace_mask", Public),
    ("GET /commands/hash", Operator),
    ("GET /commands/initial_configuration", Operator),
    ("GET /commands/is_read_only", Public),
    ("GET /commands/last_snapshot", Public),
    ("GET /commands/leader", Public),
    ("GET /commands/monitor", Public),
    ("GET /commands/observer_connection_stat_reset", Operator),
    ("GET /commands/observers", Operator),
    ("POST /commands/restore", Administrator),
    ("GET /commands/ruok", Public),
    ("GET /commands/server_stats", Public),
    ("GET /commands/set_trace_mask", Operator),
    ("GET /commands/snapshot", Administrator),
    ("GET /commands/stat_reset", Operator),
    ("GET /commands/stats", Operator),
    ("GET /commands/system_properties", Operator),
    ("GET /commands/voting_view", Operator),
    ("GET /commands/watch_summary", Public),
    ("GET /commands/watches", Paths),
    ("GET /commands/watches_by_path", Paths),
    ("GET /commands/zabstate", Operator),
    ("GET /console", Public),
    ("GET /console/api", Public),
    ("GET /console/api/children", Administrator),
    ("GET /console/api/dependents", Administrator),
    ("GET /console/api/retry-preview", Administrator),
    ("GET /console/api/ensemble", Administrator),
    ("GET /console/api/history", Administrator),
    ("GET /console/api/holders", Administrator),
    ("GET /console/api/identity", Administrator),
    ("GET /console/api/job-ids", Administrator),
    ("GET /console/api/jobs", Administrator),
    ("GET /console/api/overview", Administrator),
    ("GET /console/api/queue", Administrator),
    ("POST /console/api/queue-action", Administrator),
    ("GET /console/api/queues", Administrator),
    ("GET /console/api/recipe", Administrator),
    ("GET /console/api/schedules", Administrator),
    ("GET /console/api/sessions", Administrator),
    ("GET /console/api/task", Administrator),
    ("GET /console/api/workers", Administrator),
    ("GET /console/api/workflow", Administrator),
    ("GET /console/api/workflows", Administrator),
    ("POST /console/api/write", Administrator),
    ("GET /console/api/znode", Administrator),
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum User {
    Anonymous,
    WrongPassword,
    /// A SASL user without special permissions.
    Ordinary,
    /// A `digest` user to whom the ACL of `/` grants all permissions.
    Named,
    Super,
}

const USERS: [(User, Option<&str>); 6] = [
    (Anonymous, None),
    (WrongPassword, Some("digest super:wrong")),
    (WrongPassword, Some("digest ann:wrong")),
    (Ordinary, Some("digest ann:secret")),
    (Named, Some("digest ops:two words")),
    (Super, Some("digest super:admin")),
];

/// Starts a server whose root ACL is open to everyone and also names the user `ops`.
fn serve(dir: &Path, settings: &[(&str, &str)]) -> Server {
    let builder = || Server::builder().data_dir(dir.join("data"));
    let unprotected = builder().start().unwrap();
    let mut client = RawClient::connect(&unprotected.address());
    client.auth("digest", "ops:two words");
    let acl = [Acl::open_unsafe(), Acl::creator_all()].concat();
    let set_acl = SetAclRequest { path: "/".into(), acl, version: -1 };
    client.ask::<StatResponse>(OpCode::SetAcl, &set_acl);
    unprotected.stop().unwrap();

    let jaas = dir.join("jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    std::fs::write(&jaas, format!("Server {{ {module} required user_ann=\"secret\"; }};")).unwrap();
    let common = [
        ("admin.enableServer", "true"),
        ("admin.serverPort", "0"),
        ("admin.rateLimiterIntervalInMS", "0"),
        ("DigestAuthenticationProvider.superDigest", SUPER_DIGEST),
        ("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"),
        ("java.security.auth.login.config", jaas.to_str().unwrap()),
    ];
    let settings = common.iter().chain(settings);
    let builder = settings.fold(builder(), |it, (name, value)| it.property(name, value).unwrap());
    builder.start().unwrap()
}

/// Calls every route as every user, and compares the outcome with the route's level.
///
/// `local` is the level that the server should grant to a caller that looks local, and `clients`
/// are the users that the console should admit at all.
fn assert_access(settings: &[(&str, &str)], local: Level, clients: &[User]) {
    let dir = tempfile::tempdir().unwrap();
    let server = serve(dir.path(), settings);
    let direct = server.admin_address().unwrap();
    let plain = format!("proxy_pass http://{direct};");
    let forwarding = format!("{plain} proxy_set_header X-Forwarded-For $remote_addr;");
    let plain = start_nginx(&dir.path().join("plain"), &plain).unwrap();
    let forwarding = start_nginx(&dir.path().join("forwarding"), &forwarding).unwrap();
    let ways = [
        ("directly", direct, local),
        ("through a plain proxy_pass", plain.address(), local),
        ("with X-Forwarded-For", forwarding.address(), Public),
    ];
    for (way, address, granted) in ways {
        for &(route, level) in ROUTES {
            let (method, path) = route.split_once(' ').unwrap();
            for (user, authorization) in USERS {
                let is_administrator = [Named, Super].contains(&user);
                let has_level = is_administrator || level <= granted;
                let is_admitted = !path.starts_with("/console/api/") || clients.contains(&user);
                let headers = Vec::from_iter(authorization.map(|text| ("Authorization", text)));
                let reply = request(address, method, path, &headers, b"").unwrap();
                // A route rejects the missing arguments with 400, but only after authorization.
                let expected = if has_level && is_admitted { [200, 400] } else { [401, 403] };
                let (status, text) = (reply.status, reply.text());
                assert!(expected.contains(&status), "{route} as {user:?} {way}: {status} {text}");
            }
        }
    }
}

const EVERYONE: &[User] = &[Anonymous, WrongPassword, Ordinary, Named, Super];

#[test]
fn every_route_has_a_row() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve(dir.path(), &[]);
    let address = server.admin_address().unwrap();
    let commands = get(address, "/commands").unwrap().text();
    let commands = commands.lines().filter_map(|line| line.split('"').nth(1));
    let api: Value = serde_json::from_slice(&get(address, "/console/api").unwrap().body).unwrap();
    let api = api["routes"].as_array().unwrap().iter().map(|it| it["path"].as_str().unwrap());
    let pages = ["/livez", "/readyz", "/commands", "/console", "/console/api"];
    let served: BTreeSet<&str> = commands.chain(api).chain(pages).collect();
    let rows = ROUTES.iter().map(|(route, _)| route.split_once(' ').unwrap().1).collect();
    assert_eq!(served, rows);
}

#[test]
fn all_data_needs_an_administrator_even_if_the_caller_looks_local() {
    assert_access(&[], Operator, EVERYONE);
}

#[test]
fn local_callers_can_be_trusted_with_the_paths_of_znodes() {
    assert_access(&[("pinfold.adminTrustsLocalCallers", "true")], Paths, EVERYONE);
}

#[test]
fn local_callers_can_be_required_to_log_in() {
    assert_access(&[("pinfold.adminTrustsLocalCallers", "false")], Public, EVERYONE);
}

#[test]
fn console_requires_a_sasl_user_if_clients_need_one() {
    assert_access(&[("sessionRequireClientSASLAuth", "true")], Operator, &[Ordinary, Super]);
}

#[test]
fn console_applies_the_enforced_schemes() {
    let settings = [("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "digest")];
    // As on the client port, the `digest` scheme turns any password into an identity.
    assert_access(&settings, Operator, &[WrongPassword, Ordinary, Named, Super]);
}

#[test]
fn disabled_console_has_no_routes() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve(dir.path(), &[("pinfold.console", "false")]);
    let headers = [("Authorization", "digest super:admin")];
    for (route, _) in ROUTES {
        let (method, path) = route.split_once(' ').unwrap();
        let reply = request(server.admin_address().unwrap(), method, path, &headers, b"").unwrap();
        assert_eq!(reply.status == 404, path.starts_with("/console"), "{route}");
    }
}
