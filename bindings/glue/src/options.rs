//! Client options, which a binding sets by their names in the API table.

mod environment;
#[cfg(test)]
mod tests;

use std::time::Duration;

use pinfold_client::settings::Settings;
use pinfold_client::{self as client, ClientBuilder};
use serde::Deserialize;
use serde_json::{Map, Value as Json};

use crate::api::API;
use crate::{Argument, Error};

/// The options of a client. An option that is not set has its default from the API table.
///
/// This type does not implement `Debug`, because it holds passwords.
#[derive(Clone, Default)]
pub struct Options(Map<String, Json>);

impl Options {
    /// Creates options for `hosts` with all other options at their defaults.
    pub fn new(hosts: impl Into<String>) -> Options {
        Options(Map::from_iter([("hosts".to_owned(), hosts.into().into())]))
    }

    /// Sets the option `name`. [`Argument::Absent`] sets it to null, if null is its default.
    ///
    /// # Errors
    ///
    /// Returns `INVALID_ARGUMENT` if the API table has no such option, or if `value` does not have
    /// the option's type.
    pub fn set(&mut self, name: &str, value: impl Into<Argument>) -> Result<(), Error> {
        let arg = API.options.iter().find(|arg| arg.name == name);
        let arg = arg.ok_or_else(|| Error::invalid_argument(format!("unknown option {name:?}")))?;
        let value = value.into();
        value.fits(arg)?;
        self.0.insert(name.to_owned(), value.to_json(arg));
        Ok(())
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str()
    }

    /// Returns how long the host may be unresponsive. Zero disables the check.
    pub(crate) fn host_silence(&self) -> Duration {
        Duration::from_millis(self.0.get("host_silence_ms").and_then(Json::as_u64).unwrap_or(0))
    }

    pub(crate) fn into_builder(self) -> Result<ClientBuilder, Error> {
        let defaults = client::Options::new(self.text("hosts").unwrap_or_default());
        let settings = Settings::deserialize(Json::Object(self.0));
        let settings = settings.map_err(|error| Error::invalid_argument(error.to_string()))?;
        settings.apply(defaults).map_err(Error::invalid_argument)
    }
}
