//! The client options of an App in every language.
//!
//! An App reads the same variables as a client that is created from the environment. Unlike that
//! client, it lets `pinfold work` override its hosts, and describes its options to that supervisor.

use pinfold_client::settings::{NamedOptions, Settings, WORK_HOSTS};
use pinfold_client::{ClientBuilder, Error, Options, Sasl};
use serde_json::{Map, Value as Json};

use crate::base::session::invalid_argument;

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
        if let Some(sasl @ Sasl::DigestMd5 { user, password, .. }) = &options.sasl
            && *sasl != Sasl::digest_md5(user, password)
        {
            return Err(invalid_argument("an App needs the default SASL service and server"));
        }
        Ok(ClientSettings(NamedOptions::of(options).0))
    }

    /// Fills in the options that an App leaves out. `lookup` returns the value of a variable.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if a variable is malformed or names a file that cannot be read.
    pub fn with_environment(
        self,
        lookup: impl Fn(&str) -> Option<String>,
    ) -> Result<ClientSettings, Error> {
        let mut options = NamedOptions(self.0);
        override_hosts(&mut options, &lookup);
        Ok(ClientSettings(options.with_environment(lookup)?.0))
    }

    /// Returns the hosts and the other options that a child reports to `pinfold work`.
    ///
    /// The child completes the options itself, because the application may have set variables that
    /// the supervisor does not have, for example with dotenv.
    ///
    /// # Errors
    /// Fails like [`ClientSettings::with_environment`].
    pub fn describe(
        self,
        lookup: impl Fn(&str) -> Option<String>,
    ) -> Result<(Option<String>, ClientSettings), Error> {
        let mut options = NamedOptions(self.0);

        // The supervisor knows its own override. It needs the App's hosts to warn if they differ.
        let variable = lookup("PINFOLD_HOSTS").filter(|hosts| !hosts.is_empty());
        let configured = options.hosts().or(variable);
        let is_overridden = override_hosts(&mut options, &lookup);
        let hosts = configured.filter(|_| is_overridden).or(options.complete(&lookup)?);

        options.0.retain(|name, value| name != "hosts" && !value.is_null());
        Ok((hosts, ClientSettings(options.0)))
    }

    /// Overrides `options` with the settings, including the hosts.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` with the name of an invalid setting.
    pub fn apply(self, options: Options) -> Result<ClientBuilder, Error> {
        NamedOptions(self.0).apply(options)
    }

    pub(super) fn parse(self) -> Result<Settings, Error> {
        NamedOptions(self.0).parse()
    }
}

/// Replaces the hosts with those on the command line of `pinfold work`, and returns whether it
/// names any.
fn override_hosts(options: &mut NamedOptions, lookup: &impl Fn(&str) -> Option<String>) -> bool {
    let Some(hosts) = lookup(WORK_HOSTS).filter(|hosts| !hosts.is_empty()) else { return false };
    options.set("hosts", hosts);
    true
}
