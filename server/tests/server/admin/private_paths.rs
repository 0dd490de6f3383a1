//! Tests that a caller without a login cannot list the znodes of a secured server.

use pinfold_proto::records::{GetDataRequest, GetDataResponse, SetAclRequest, StatResponse};
use pinfold_proto::{Acl, OpCode};
use pinfold_server::Server;
use pinfold_testkit::http::{get, request};
use pinfold_testkit::{RawClient, ask};

use super::{SUPER, serve};

const PATH: &str = "/ann@example.org";
const COMMANDS: [&str; 3] = ["dump", "watches", "watches_by_path"];
const WORDS: [&str; 3] = ["dump", "wchc", "wchp"];
const SUPER_USER: (&str, &str) = ("DigestAuthenticationProvider.superDigest", SUPER);

/// Returns a client that owns and watches [`PATH`].
fn connect_owner(server: &Server) -> RawClient {
    let mut client = RawClient::connect(&server.address());
    client.auth("digest", "ops:secret");
    let path = client.create_mode(PATH, 1);
    client.ask::<GetDataResponse>(OpCode::GetData, &GetDataRequest { path, watch: true });
    client
}

/// Returns the admin commands that show [`PATH`] to a local caller with these headers.
fn revealing_commands(address: &str, headers: &[(&str, &str)]) -> Vec<&'static str> {
    let run = |name| request(address, "GET", &format!("/commands/{name}"), headers, b"").unwrap();
    COMMANDS.into_iter().filter(|name| run(*name).text().contains(PATH)).collect()
}

#[test]
fn commands_that_list_znodes_need_a_login_once_the_root_names_an_administrator() {
    let (server, address) = serve(&[]);
    let mut owner = connect_owner(&server);
    assert_eq!(revealing_commands(&address, &[]), COMMANDS);

    let acl = [Acl::open_unsafe(), Acl::creator_all()].concat();
    owner
        .ask::<StatResponse>(OpCode::SetAcl, &SetAclRequest { path: "/".into(), acl, version: -1 });
    assert_eq!(revealing_commands(&address, &[]), [""; 0]);
    assert_eq!(revealing_commands(&address, &[("Authorization", "digest ops:wrong")]), [""; 0]);
    assert_eq!(revealing_commands(&address, &[("Authorization", "digest ops:secret")]), COMMANDS);

    let refusal = get(&address, "/commands/dump").unwrap();
    assert_eq!(refusal.status, 401);
    assert!(refusal.text().contains("adminTrustsLocalCallers=true"), "{}", refusal.text());
    assert_eq!(get(&address, "/commands/stats").unwrap().status, 200);
}

#[test]
fn super_user_closes_the_commands_unless_local_callers_are_trusted() {
    let trust = ("pinfold.adminTrustsLocalCallers", "true");
    for (settings, expected) in [(&[SUPER_USER][..], &[][..]), (&[SUPER_USER, trust], &COMMANDS)] {
        let (server, address) = serve(settings);
        let _owner = connect_owner(&server);
        assert_eq!(revealing_commands(&address, &[]), expected, "{settings:?}");
    }
}

#[test]
fn default_words_list_no_znodes_if_clients_must_authenticate() {
    let [enabled, schemes] = [("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "digest")];
    let cases: [(&[_], &[&str]); 4] = [
        (&[enabled, schemes], &[]),
        (&[enabled, schemes, ("4lw.commands.whitelist", "*")], &WORDS),
        (&[enabled, schemes, ("4lw.commands.whitelist", "ruok, wchp")], &["wchp"]),
        (&[SUPER_USER], &WORDS),
    ];
    for (settings, expected) in cases {
        let (server, _) = serve(settings);
        let _owner = connect_owner(&server);
        let reveals = |word: &&str| ask(&server.address(), word).contains(PATH);
        assert_eq!(Vec::from_iter(WORDS.into_iter().filter(reveals)), expected, "{settings:?}");
        assert_eq!(ask(&server.address(), "ruok"), "imok");
    }
}
