//! Completes the client options of an App from the `PINFOLD_*` variables.
//!
//! The binding looks up each variable, because the host's view of the environment can differ from
//! that of the process. A worker thread in Node has its own copy, for example.

use pinfold_client::settings::text;
use serde_json::{Value as Json, json};

use super::Options;
use crate::{Argument, Error};

const DEFAULT_HOSTS: &str = "127.0.0.1:2181";

/// The variable that `pinfold work` sets if its command line overrides the App's hosts.
const WORK_HOSTS: &str = "PINFOLD_WORK_HOSTS";

/// The options whose variable is used as it is. An App can opt out by setting the option to null.
const VERBATIM: [(&str, &str); 4] = [
    ("tls_ca_file", "PINFOLD_TLS_CA"),
    ("tls_cert_file", "PINFOLD_TLS_CERT"),
    ("tls_key_file", "PINFOLD_TLS_KEY"),
    ("sasl_user", "PINFOLD_SASL_USER"),
];

/// The passwords and their variables. A password applies only if one of the listed options is set.
const PASSWORDS: [(&str, &str, &[&str]); 2] = [
    ("tls_store_password", "PINFOLD_TLS_PASSWORD", &["tls_ca_file", "tls_cert_file"]),
    ("sasl_password", "PINFOLD_SASL_PASSWORD", &["sasl_user"]),
];

impl Options {
    /// Fills in the options that an App leaves out. `lookup` returns the value of a variable.
    ///
    /// # Errors
    ///
    /// Returns `INVALID_ARGUMENT` if a variable is malformed or names a file that cannot be read.
    pub fn with_environment(
        mut self,
        lookup: impl Fn(&str) -> Option<String>,
    ) -> Result<Options, Error> {
        let hosts = self.complete(&lookup)?;
        self.set("hosts", hosts.as_deref().unwrap_or(DEFAULT_HOSTS))?;
        Ok(self)
    }

    /// Returns the fields `hosts` and `client` that a child reports to `pinfold work`, as JSON.
    ///
    /// The child completes the options itself, because the application may have set variables that
    /// the supervisor does not have, for example with dotenv.
    ///
    /// # Errors
    ///
    /// Fails like [`Options::with_environment`].
    pub fn describe(mut self, lookup: impl Fn(&str) -> Option<String>) -> Result<String, Error> {
        // The supervisor knows its own override. It needs the App's hosts to warn if they differ.
        let overridden = non_empty(lookup(WORK_HOSTS)).and(self.own_hosts());
        let hosts = overridden.or(self.complete(&lookup)?);
        self.0.retain(|name, value| name != "hosts" && !value.is_null());
        Ok(json!({ "hosts": hosts, "client": self.0 }).to_string())
    }

    /// Fills in every option except `hosts`. Returns the connect string, if there is one.
    fn complete(
        &mut self,
        lookup: &impl Fn(&str) -> Option<String>,
    ) -> Result<Option<String>, Error> {
        let variable = |name: &str| non_empty(lookup(name));
        for (option, name) in VERBATIM {
            if let Some(value) = variable(name).filter(|_| !self.0.contains_key(option)) {
                self.set(option, value)?;
            }
        }
        for (option, name, users) in PASSWORDS {
            if !self.is_set(option) && users.iter().any(|user| self.is_set(user)) {
                self.set(option, lookup(name))?;
            }
        }
        if let Some(value) = variable("PINFOLD_AUTH").filter(|_| !self.is_set("auth")) {
            let auth = text::credentials(&value).map_err(invalid("PINFOLD_AUTH"))?;
            self.set("auth", Argument::Credentials(auth))?;
        }
        if let Some(value) = variable("PINFOLD_DEFAULT_ACL").filter(|_| !self.is_set("default_acl"))
        {
            let acl = text::acl(value.split_terminator(','));
            self.set("default_acl", acl.map_err(invalid("PINFOLD_DEFAULT_ACL"))?)?;
        }
        let (source, hosts) = match variable(WORK_HOSTS).or_else(|| self.own_hosts()) {
            Some(hosts) => ("hosts", Some(hosts)),
            None => ("PINFOLD_HOSTS", variable("PINFOLD_HOSTS")),
        };
        hosts.map(|hosts| text::hosts(&hosts).map_err(invalid(source))).transpose()
    }

    fn own_hosts(&self) -> Option<String> {
        non_empty(self.text("hosts").map(str::to_owned))
    }

    fn is_set(&self, option: &str) -> bool {
        !self.0.get(option).is_none_or(Json::is_null)
    }
}

fn non_empty(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.is_empty())
}

fn invalid(source: &str) -> impl Fn(String) -> Error {
    move |reason| Error::invalid_argument(format!("{source}: {reason}"))
}
