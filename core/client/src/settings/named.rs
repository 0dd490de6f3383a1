//! Client options in a map, and their completion from the `PINFOLD_*` variables.
//!
//! The caller looks up each variable, because a host's view of the environment can differ from that
//! of the process. A worker thread in Node has its own copy, for example.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value as Json, json};

use super::{Settings, text};
use crate::{Acl, ClientBuilder, Error, ErrorKind, Options, Sasl};

/// The servers of a client that is given none.
pub const DEFAULT_HOSTS: &str = "127.0.0.1:2181";

/// The variable that `pinfold work` sets if its command line names the servers.
pub const WORK_HOSTS: &str = "PINFOLD_WORK_HOSTS";

/// The options whose variable is used as it is.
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
pub struct NamedOptions(pub Map<String, Json>);

impl NamedOptions {
    /// Returns the options that differ from their defaults, among those that a variable can set or
    /// that a supervisor needs.
    pub fn of(options: &Options) -> NamedOptions {
        let defaults = named(&Options::new(""));
        let mut named = named(options);
        named.retain(|name, value| !value.is_null() && defaults.get(name) != Some(value));
        NamedOptions(named)
    }

    /// Fills in the options that are left out or null. `lookup` returns the value of a variable.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if a variable is malformed or names a file that cannot be read.
    pub fn with_environment(
        mut self,
        lookup: impl Fn(&str) -> Option<String>,
    ) -> Result<NamedOptions, Error> {
        let hosts = self.complete(&lookup)?;
        self.set("hosts", hosts.as_deref().unwrap_or(DEFAULT_HOSTS));
        Ok(self)
    }

    /// Fills in every option except `hosts`. Returns the connect string, if there is one.
    ///
    /// # Errors
    /// Fails like [`NamedOptions::with_environment`].
    pub fn complete(
        &mut self,
        lookup: &impl Fn(&str) -> Option<String>,
    ) -> Result<Option<String>, Error> {
        let variable = |name: &str| non_empty(lookup(name));
        for (option, name) in VERBATIM {
            if let Some(value) = variable(name).filter(|_| !self.is_set(option)) {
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

        let (source, hosts) = match self.hosts().or_else(|| variable(WORK_HOSTS)) {
            Some(hosts) => ("hosts", Some(hosts)),
            None => ("PINFOLD_HOSTS", variable("PINFOLD_HOSTS")),
        };
        hosts.map(|hosts| text::hosts(&hosts).map_err(invalid(source))).transpose()
    }

    /// Overrides `options` with these options, including the hosts.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` with the name of an invalid option.
    pub fn apply(self, mut options: Options) -> Result<ClientBuilder, Error> {
        options.hosts = self.hosts().unwrap_or_default();
        self.parse()?.apply(options).map_err(invalid_argument)
    }

    /// Converts the options to their types.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if an option has the wrong type.
    pub fn parse(self) -> Result<Settings, Error> {
        Settings::deserialize(Json::Object(self.0))
            .map_err(|error| invalid_argument(error.to_string()))
    }

    /// Returns the option `hosts`, unless it is empty.
    pub fn hosts(&self) -> Option<String> {
        non_empty(self.0.get("hosts")?.as_str().map(str::to_owned))
    }

    /// Sets an option, whether or not it has a value.
    pub fn set(&mut self, option: &str, value: impl Into<Json>) {
        self.0.insert(option.to_owned(), value.into());
    }

    fn is_set(&self, option: &str) -> bool {
        !self.0.get(option).is_none_or(Json::is_null)
    }
}

/// Returns the options that a variable can set or that a supervisor needs, by name.
fn named(options: &Options) -> Map<String, Json> {
    let (sasl_user, sasl_password) = options
        .sasl
        .as_ref()
        .map(|Sasl::DigestMd5 { user, password, .. }| (user, password))
        .unzip();
    let millis = |time: Duration| json!(u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    let longest_connect_timeout = Duration::from_millis(u32::MAX.into());
    let tls = options.tls.as_ref();
    let file = |file: Option<&PathBuf>| json!(file.map(|path| path.to_string_lossy()));
    let values = [
        ("hosts", json!(options.hosts)),
        ("session_timeout_ms", millis(options.session_timeout)),
        ("connect_timeout_ms", millis(options.connect_timeout.min(longest_connect_timeout))),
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
    values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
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

fn invalid_argument(message: String) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}
