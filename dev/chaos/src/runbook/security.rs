//! The TLS and ACL set-up of docs/servers/security.md.
//!
//! The operator's commands can only use the secure port, and only the operator can read `/`. The
//! plain port stays open for the site's own clients and checks.

use std::path::Path;

use anyhow::Result;
use pinfold_testkit::certificates::{Authority, write};
use xtask::step;

use crate::cluster::network;
use crate::site::{HOSTS, Site};

const SECURE_PORT: u16 = 2281;
/// The name of a znode that only one team and the operator can read.
pub(super) const PROTECTED: &str = "order-seven";

/// Writes the certificates into `dir`, and returns the lines for every zoo.cfg.
pub(super) fn prepare(dir: &Path) -> String {
    let (servers, clients) = (Authority::new("servers"), Authority::new("clients"));
    let servers_ca = write(dir, "servers-ca.pem", &servers.pem);
    let clients_ca = write(dir, "clients-ca.pem", &clients.pem);
    write(dir, "operator.pem", &clients.issue("operator").pem());
    for host in 1..=HOSTS {
        let issued = servers.issue_for("server", &network::ip(host));
        write(dir, &format!("server-{host}.pem"), &issued.pem());
    }
    let own = dir.join("server-{host}.pem");
    let [own, servers_ca, clients_ca] = [&own, &servers_ca, &clients_ca].map(|it| it.display());
    format!(
        "secureClientPort={SECURE_PORT}\nX509AuthenticationProvider.superUser=CN=operator\n\
         ssl.keyStore.location={own}\nssl.trustStore.location={clients_ca}\nsslQuorum=true\n\
         ssl.quorum.keyStore.location={own}\nssl.quorum.trustStore.location={servers_ca}\n"
    )
}

/// Creates a team's znodes and restricts the root.
pub(super) fn protect(site: &Site) -> Result<()> {
    let (acl, order) = ("x509:CN=shop:cdrwa", format!("/shop/{PROTECTED}"));
    let commands: [&[&str]; 3] =
        [&["create", "/shop", "", acl], &["create", &order, "", acl], &["acl", "/", acl]];
    for arguments in commands {
        step::output(site.pinfold(arguments).envs(variables(site, 1)))?;
    }
    Ok(())
}

/// Returns the variables that the operator sets on `host`.
pub(super) fn variables(site: &Site, host: usize) -> [(&'static str, String); 4] {
    let address = |host: usize| format!("{}:{SECURE_PORT}", network::ip(host));
    let hosts: Vec<String> = site.members.iter().copied().map(address).collect();
    let file = |name| site.path(name).display().to_string();
    [
        ("SELF", address(host)),
        ("PINFOLD_HOSTS", hosts.join(",")),
        ("PINFOLD_TLS_CA", file("servers-ca.pem")),
        ("PINFOLD_TLS_CERT", file("operator.pem")),
    ]
}
