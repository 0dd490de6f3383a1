//! The client options of an App in every language, and their completion from the `PINFOLD_*`
//! variables.
//!
//! The caller looks up each variable, because a host's view of the environment can differ from that
//! of the process. A worker thread in Node has its own copy, for example.

use bytes::Bytes;
use pinfold_client::settings::{Settings, text};
use pinfold_client::{Acl, ClientBuilder, Error, Options, Sasl};
use serde::Deserialize;
use serde_json::{Map, Value as Json, json};

use crate::base::session::invalid_argument;
use crate::tasks::model::options::millis;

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

/// A password option and its environment variable.
struct Password {
    option: &'static str,
    variable: &'static str,
    /// The variable applies only if one of these options is set.
    users: &'static [&'static str],
}

const PASSWORDS: [Password; 2] = [
    Password {
        option: "tls_store_password",
        variable: "PINFOLD_TLS_PASSWORD",
        users: &["tls_ca_file", "tls_cert_file"],
    },
    Password { option: "sasl_password", variable: "PINFOLD_SASL_PASSWORD", users: &["sasl_user"] },
];

/// Client options by their names in the bindings' API table.
///
/// This type does not implement `Debug`, because it holds passwords.
#[derive(Clone, Default)]
pub struct ClientSettings(pub Map<String, Json>);

impl ClientSettings {
    /// Returns the options that differ from their defaults and that a supervisor needs.
    pub(super) fn of(options: &Options) -> Result<ClientSettings, Error> {
        if options.session.is_some() {
            return Err(invalid_argument("an App has several sessions, so it cannot resume one"));
        }
        let defaults = named(&Options::new(""))?;
        let mut named = named(options)?;
        named.retain(|name, value| !value.is_null() && defaults.get(name) != Some(value));
        Ok(ClientSettings(named))
    }

    /// Fills in the options that an App leaves out. `lookup` returns the value of a variable.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if a variable is malformed or names a file that cannot be read.
    pub fn with_environment(
        mut self,
        lookup: impl Fn(&str) -> Option<String>,
    ) -> Result<ClientSettings, Error> {
        let hosts = self.complete(&lookup)?;
        self.set("hosts", hosts.as_deref().unwrap_or(DEFAULT_HOSTS));
        Ok(self)
    }

    /// Returns the hosts and the other options that a child reports to `pinfold work`.
    ///
    /// The child completes the options itself, because the application may have set variables that
    /// the supervisor does not have, for example with dotenv.
    ///
    /// # Errors
    /// Fails like [`ClientSettings::with_environment`].
    pub fn describe(
        mut self,
        lookup: impl Fn(&str) -> Option<String>,
    ) -> Result<(Option<String>, ClientSettings), Error> {
        // The supervisor knows its own override. It needs the App's hosts to warn if they differ.
        let configured = self.own_hosts().or_else(|| non_empty(lookup("PINFOLD_HOSTS")));
        let overridden = non_empty(lookup(WORK_HOSTS)).and(configured);
        let hosts = overridden.or(self.complete(&lookup)?);
        self.0.retain(|name, value| name != "hosts" && !value.is_null());
        Ok((hosts, self))
    }

    /// Overrides `options` with the settings, including the hosts.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` with the name of an invalid setting.
    pub fn apply(self, mut options: Options) -> Result<ClientBuilder, Error> {
        options.hosts = self.own_hosts().unwrap_or_default();
        self.parse()?.apply(options).map_err(invalid_argument)
    }

    pub(super) fn parse(self) -> Result<Settings, Error> {
        Settings::deserialize(Json::Object(self.0))
            .map_err(|error| invalid_argument(error.to_string()))
    }

    fn set(&mut self, option: &str, value: impl Into<Json>) {
        self.0.insert(option.to_owned(), value.into());
    }

    /// Fills in every option except `hosts`. Returns the connect string, if there is one.
    fn complete(
        &mut self,
        lookup: &impl Fn(&str) -> Option<String>,
    ) -> Result<Option<String>, Error> {
        let variable = |name: &str| non_empty(lookup(name));
        for (option, name) in VERBATIM {
            if let Some(value) = variable(name).filter(|_| !self.0.contains_key(option)) {
                self.set(option, value);
            }
        }
        for Password { option, variable: name, users } in PASSWORDS {
            if !self.is_set(option) && users.iter().any(|user| self.is_set(user)) {
                self.set(option, lookup(name));
            }
        }
        if let Some(value) = variable("PINFOLD_AUTH").filter(|_| !self.is_set("auth")) {
            let auth = text::credentials(&value).map_err(invalid("PINFOLD_AUTH"))?;
            self.set("auth", credentials(&auth));
        }
        if let Some(value) = variable("PINFOLD_DEFAULT_ACL").filter(|_| !self.is_set("default_acl"))
        {
            let acl = text::acl(value.split_terminator(','));
            self.set("default_acl", entries(&acl.map_err(invalid("PINFOLD_DEFAULT_ACL"))?));
        }
        let (source, hosts) = match variable(WORK_HOSTS).or_else(|| self.own_hosts()) {
            Some(hosts) => ("hosts", Some(hosts)),
            None => ("PINFOLD_HOSTS", variable("PINFOLD_HOSTS")),
        };
        hosts.map(|hosts| text::hosts(&hosts).map_err(invalid(source))).transpose()
    }

    fn own_hosts(&self) -> Option<String> {
        non_empty(self.0.get("hosts")?.as_str().map(str::to_owned))
    }

    fn is_set(&self, option: &str) -> bool {
        !self.0.get(option).is_none_or(Json::is_null)
    }
}

/// Returns the options that a supervisor takes from its children, by name.
fn named(options: &Options) -> Result<Map<String, Json>, Error> {
    let (sasl_user, sasl_password) = match &options.sasl {
        None => (None, None),
        Some(sasl @ Sasl::DigestMd5 { user, password, .. }) => {
            if *sasl != Sasl::digest_md5(user, password) {
                return Err(invalid_argument("an App needs the default SASL service and server"));
            }
            (Some(user), Some(password))
        }
    };
    let tls = options.tls.as_ref();
    let file = |file: Option<&std::path::PathBuf>| json!(file.map(|path| path.to_string_lossy()));
    let values = [
        ("hosts", json!(options.hosts)),
        ("session_timeout_ms", json!(millis(options.session_timeout))),
        ("connect_timeout_ms", json!(millis(options.connect_timeout).min(u32::MAX.into()))),
        ("auth", credentials(&options.auth)),
        ("default_acl", entries(&options.default_acl)),
        ("max_request_bytes", json!(options.max_request)),
        ("tls_ca_file", file(tls.and_then(|tls| tls.ca_file.as_ref()))),
        ("tls_cert_file", file(tls.and_then(|tls| tls.cert_file.as_ref()))),
        ("tls_key_file", file(tls.and_then(|tls| tls.key_file.as_ref()))),
        ("tls_store_password", json!(tls.map(|tls| &tls.store_password))),
        ("tls_verify", json!(tls.map(|tls| format!("{:?}", tls.verify).to_lowercase()))),
        ("tls_server_name", json!(tls.map(|tls| &tls.server_name))),
        ("sasl_user", json!(sasl_user)),
        ("sasl_password", json!(sasl_password)),
    ];
    Ok(values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}

fn credentials(auth: &[(String, Bytes)]) -> Json {
    let secret =
        |bytes: &Bytes| str::from_utf8(bytes).map_or_else(|_| json!(bytes[..]), Json::from);
    auth.iter().map(|(scheme, bytes)| json!([scheme, secret(bytes)])).collect()
}

fn entries(acl: &[Acl]) -> Json {
    acl.iter()
        .map(|entry| json!({"perms": entry.perms, "scheme": entry.id.scheme, "id": entry.id.id}))
        .collect()
}

fn non_empty(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.is_empty())
}

fn invalid(source: &str) -> impl Fn(String) -> Error {
    move |reason| invalid_argument(format!("{source}: {reason}"))
}
