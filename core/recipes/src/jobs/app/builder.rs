//! The options of an application.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use pinfold_client::{Error, Options, path};

use super::protocol::AppDefinition;
use super::providing::Workers;
use super::settings::ClientSettings;
use super::{App, Inner};
use crate::base::session::invalid_argument;
use crate::jobs::app::host::worker::GRACE_PERIOD;
use crate::jobs::declared::periods::DEFAULT_KEEP_RESULTS;
use crate::jobs::layout::Layout;
use crate::jobs::model::options::millis;

/// Configures an [`App`]. [`App::builder`] returns one.
#[must_use]
pub struct AppBuilder {
    definition: AppDefinition,
    options: Options,
    /// The options of a binding, which replace `options`.
    settings: Option<ClientSettings>,
    grace: Duration,
}

impl AppBuilder {
    pub(super) fn new(root: String) -> AppBuilder {
        let definition = AppDefinition { root, ..AppDefinition::default() };
        AppBuilder { definition, options: Options::new(""), settings: None, grace: GRACE_PERIOD }
            .keep_results(Some(DEFAULT_KEEP_RESULTS))
    }

    /// Sets the connect string. The default is `PINFOLD_HOSTS`, or `127.0.0.1:2181`.
    pub fn hosts(mut self, hosts: impl Into<String>) -> AppBuilder {
        self.options.hosts = hosts.into();
        self
    }

    /// Sets all options of the App's sessions, including the hosts. The environment still supplies
    /// the hosts if they are empty, and any credentials, TLS files and default ACL that are unset.
    pub fn client_options(self, options: Options) -> AppBuilder {
        AppBuilder { options, ..self }
    }

    /// Sets the options of the App's sessions by name.
    #[doc(hidden)]
    pub fn client_settings(self, settings: ClientSettings) -> AppBuilder {
        AppBuilder { settings: Some(settings), ..self }
    }

    /// Sets how long results are kept. The default is one day, and `None` keeps them forever.
    pub fn keep_results(mut self, period: Option<Duration>) -> AppBuilder {
        self.definition.keep_results_ms = period.map(|period| millis(period).max(1));
        self
    }

    /// Sets how long failed and cancelled jobs are kept. The default, `None`, keeps them forever.
    pub fn keep_failed(mut self, period: Option<Duration>) -> AppBuilder {
        self.definition.keep_failed_ms = period.map(|period| millis(period).max(1));
        self
    }

    /// Sets the number of results above which the oldest are deleted. The default, 0, sets no
    /// limit.
    pub fn max_results(mut self, max_results: u64) -> AppBuilder {
        self.definition.max_results = Some(max_results);
        self
    }

    /// Sets the abilities of the App's workers, which are matched against each job's
    /// [needs](crate::TaskOptions::needs).
    pub fn abilities(mut self, abilities: impl IntoIterator<Item: Into<String>>) -> AppBuilder {
        self.definition.abilities = abilities.into_iter().map(Into::into).collect();
        self
    }

    /// Sets how long running handlers may continue when a worker stops, or when an ability of
    /// [`App::provide`] moves. The default is 8 seconds.
    ///
    /// Under `pinfold work --exec`, the supervisor's `--grace` applies instead.
    pub fn grace(self, grace: Duration) -> AppBuilder {
        AppBuilder { grace, ..self }
    }

    /// Creates the application, without connecting.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the root is not an absolute path, or if a client option or a
    /// `PINFOLD_*` variable is invalid.
    pub fn build(self) -> Result<App, Error> {
        let AppBuilder { mut definition, options, settings, grace } = self;
        let root = Layout::new(&definition.root).root().to_owned();
        // An empty root would otherwise stand for "/".
        path::validate(if definition.root.is_empty() { "" } else { &root }).map_err(|error| {
            invalid_argument(format!("invalid root {:?}: {error}", definition.root))
        })?;
        let settings = settings.map_or_else(|| ClientSettings::of(&options), Ok)?;
        let lookup = |name: &str| std::env::var(name).ok();
        let (hosts, described) = settings.clone().describe(lookup)?;
        definition.root = root;
        definition.hosts = hosts;
        definition.client = described.parse()?;
        let client_builder = settings.with_environment(lookup)?.apply(options)?;
        let (connection, workers) = (OnceLock::new(), Workers::default());
        Ok(App(Arc::new(Inner { definition, client_builder, grace, connection, workers })))
    }
}

impl std::fmt::Debug for AppBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AppBuilder").field("root", &self.definition.root).finish_non_exhaustive()
    }
}
