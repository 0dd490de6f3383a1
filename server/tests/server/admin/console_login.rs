//! Tests of the header in which the console's page sends its login.

use pinfold_testkit::RawClient;
use pinfold_testkit::http::request;

use super::{PROMETHEUS, SUPER, serve};

const SUPER_USER: (&str, &str) = ("DigestAuthenticationProvider.superDigest", SUPER);
const LOGIN: (&str, &str) = ("X-Pinfold-Authorization", "digest super:test");
const WRONG_LOGIN: (&str, &str) = ("X-Pinfold-Authorization", "digest super:wrong");
const SCRIPT_LOGIN: (&str, &str) = ("Authorization", "digest super:test");
const PROXY_LOGIN: (&str, &str) = ("Authorization", "Basic c3RhZmY6ZG9vcg==");

#[test]
fn console_prefers_the_login_of_its_page_and_no_reply_may_be_cached() {
    let enforcing =
        [SUPER_USER, ("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "digest")];
    for settings in [&[SUPER_USER][..], &enforcing] {
        let (_server, address) = serve(settings);
        for (headers, status) in [
            (&[LOGIN][..], 200),
            (&[PROXY_LOGIN, LOGIN], 200),
            (&[SCRIPT_LOGIN], 200),
            (&[SCRIPT_LOGIN, WRONG_LOGIN], 403),
            (&[PROXY_LOGIN], 401),
        ] {
            let reply = request(&address, "GET", "/console/api/identity", headers, b"").unwrap();
            assert_eq!(reply.status, status, "{settings:?} {headers:?}");
            assert_eq!(reply.header("cache-control"), Some("no-store"), "{settings:?} {headers:?}");
        }
    }
}

#[test]
fn admin_commands_and_metrics_ignore_the_login_of_the_page() {
    let (server, address) = serve(&[
        SUPER_USER,
        ("pinfold.adminTrustsLocalCallers", "false"),
        ("metricsProvider.className", PROMETHEUS),
        ("metricsProvider.httpPort", "0"),
    ]);
    for path in ["/commands/snapshot", "/commands/dump", "/commands/stats"] {
        let status = |header| request(&address, "GET", path, &[header], b"").unwrap().status;
        assert_eq!([LOGIN, SCRIPT_LOGIN].map(status), [401, 200], "{path}");
    }

    let mut client = RawClient::connect(&server.address());
    for suffix in ["", "/master", "/workers", "/tasks", "/assign"] {
        client.create(&format!("/payroll{suffix}"), "");
    }
    let metrics = server.metrics_address().unwrap();
    let shows_names = |header| {
        let reply = request(metrics, "GET", "/metrics", &[header], b"").unwrap();
        reply.text().contains("/payroll")
    };
    assert_eq!([LOGIN, SCRIPT_LOGIN].map(shows_names), [false, true]);
}
