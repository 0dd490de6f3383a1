//! Generates the stores for samples that use TLS, following ZooKeeper's guide, and the certificates
//! of their clients.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use pinfold_testkit::certificates::{Authority, Issued};
use xtask::step;

const KEY_STORE: &str = "keystore.jks";
const TRUST_STORE: &str = "truststore.jks";
const SERVER_TRUST_STORE: &str = "server-truststore.jks";

/// The stores that all servers share, and the certificates that clients present to them.
pub(crate) struct Stores {
    dir: PathBuf,
    /// The self-signed certificate of the servers, in PEM format.
    pub(super) server_certificate: String,
    /// A certificate from the authority in the common trust store.
    pub(super) company: Issued,
    /// A certificate that the authority in the common trust store has revoked.
    pub(super) revoked: Issued,
    /// A certificate from the authority in `ssl.server.trustStore`.
    pub(super) application: Issued,
}

impl Stores {
    /// Creates the stores in `dir` with `keytool`.
    pub(crate) fn generate(dir: &Path) -> Result<Stores> {
        let [company, clients] = ["company", "clients"].map(Authority::new);
        fs::write(dir.join("company.pem"), &company.pem)?;
        fs::write(dir.join("clients.pem"), &clients.pem)?;
        let (valid_serial, revoked_serial) = (1, 2);
        let list = dir.join("company.crl");
        fs::write(&list, company.revocation_list(revoked_serial))?;
        let list_url = format!("file://{}", list.display());

        let keytool = |store: &str, alias: &str, arguments: &str| {
            let mut command = Command::new("keytool");
            command.current_dir(dir).args(arguments.split(' '));
            // The samples contain the same password.
            command.args(["-alias", alias, "-storepass", "password", "-keystore", store]);
            step::output(&mut command)
        };
        let names = "-dname CN=localhost -ext san=dns:localhost,ip:127.0.0.1";
        keytool(KEY_STORE, "server", &format!("-genkeypair -keyalg RSA -keysize 2048 {names}"))?;
        keytool(KEY_STORE, "server", "-exportcert -rfc -file server.pem")?;
        for (store, name) in
            [(TRUST_STORE, "server"), (TRUST_STORE, "company"), (SERVER_TRUST_STORE, "clients")]
        {
            keytool(store, name, &format!("-importcert -noprompt -file {name}.pem"))?;
        }

        Ok(Stores {
            dir: dir.to_owned(),
            server_certificate: fs::read_to_string(dir.join("server.pem"))?,
            company: company.issue_revocable("employee", valid_serial, &list_url),
            revoked: company.issue_revocable("former employee", revoked_serial, &list_url),
            application: clients.issue("application"),
        })
    }

    /// Returns the store for a setting such as `ssl.keyStore.location`.
    pub(super) fn for_setting(&self, key: &str) -> PathBuf {
        self.dir.join(match key {
            "ssl.server.trustStore.location" => SERVER_TRUST_STORE,
            _ if key.contains("trustStore") => TRUST_STORE,
            _ => KEY_STORE,
        })
    }
}
