//! Settings of the Prometheus endpoint and the audit log.

use std::fmt;
use std::path::PathBuf;

use crate::config::Config;
use crate::config::listen::Listen;
use crate::config::setting::{HIDDEN, Setting};
use crate::error::ServerError;

/// The class name of ZooKeeper's Prometheus metrics provider.
const PROMETHEUS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
/// The class names of ZooKeeper's metrics providers that do not open a port.
const PORTLESS_PROVIDERS: [&str; 2] = [
    "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider",
    "org.apache.zookeeper.metrics.impl.NullMetricsProvider",
];
/// The value with which ZooKeeper disables a metrics port.
const NO_PORT: &str = "-1";

/// Settings of the HTTP endpoint that Prometheus scrapes.
#[derive(Clone, PartialEq, Eq)]
pub struct Metrics {
    /// Whether the endpoint is enabled. To enable it, set `metricsProvider.className` to
    /// ZooKeeper's `PrometheusMetricsProvider` class. Defaults to `false`.
    pub enabled: bool,
    /// The host name or address to listen on (`metricsProvider.httpHost`). Defaults to `0.0.0.0`
    /// with a zoo.cfg, and to the host of the plaintext client port without one.
    pub host: String,
    /// The port to listen on (`metricsProvider.httpPort`). Defaults to 7000, and 0 selects a free
    /// port.
    pub port: u16,
    /// Whether to export process metrics such as CPU time and memory use
    /// (`metricsProvider.exportJvmInfo`). Defaults to `true`.
    pub tells_of_process: bool,
    /// The maximum number of task queues in the metrics (`pinfold.metricsQueues`). Defaults to 200.
    pub max_queues: usize,
    /// The bearer token with which a caller may read the metrics that contain znode names
    /// (`pinfold.metricsToken`). Unset by default.
    pub token: Option<String>,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics {
            enabled: false,
            host: "0.0.0.0".to_owned(),
            port: 7000,
            tells_of_process: true,
            max_queues: 200,
            token: None,
        }
    }
}

impl fmt::Debug for Metrics {
    /// Masks the token so that it cannot end up in a log.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Metrics { enabled, host, port, tells_of_process, max_queues, token } = self;
        formatter
            .debug_struct("Metrics")
            .field("enabled", enabled)
            .field("host", host)
            .field("port", port)
            .field("tells_of_process", tells_of_process)
            .field("max_queues", max_queues)
            .field("token", &token.as_ref().map(|_| HIDDEN))
            .finish()
    }
}

impl Metrics {
    /// Returns the `host:port` to listen on, or `None` if the endpoint is disabled.
    pub(crate) fn listen(&self) -> Option<String> {
        let host = Some(self.host.clone());
        let port = Some(i32::from(self.port));
        self.enabled.then(|| Listen { host, port }.into_address())
    }

    /// Applies a metrics setting. Returns `false` if the setting is not recognized.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the value is invalid.
    pub(crate) fn set(&mut self, setting: &Setting) -> Result<bool, ServerError> {
        match setting.name() {
            "metricsProvider.className" if setting.value == PROMETHEUS => self.enabled = true,
            "metricsProvider.className" if PORTLESS_PROVIDERS.contains(&setting.value) => {
                self.enabled = false
            }
            "metricsProvider.httpHost" => setting.value.clone_into(&mut self.host),
            // `Config::disable_metrics_without_http_port` acts on this value.
            "metricsProvider.httpPort" if setting.value == NO_PORT => {}
            "metricsProvider.httpPort" => self.port = setting.number()?,
            "metricsProvider.exportJvmInfo" => self.tells_of_process = setting.is_true(),
            "pinfold.metricsQueues" => self.max_queues = setting.positive()? as usize,
            "pinfold.metricsToken" => {
                self.token = Some(setting.value.to_owned()).filter(|token| !token.is_empty());
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl Config {
    /// Gives the Prometheus endpoint of a server without a zoo.cfg the host of its plaintext client
    /// port, or loopback if it has none. A configured host stays.
    pub(crate) fn default_metrics_to_client_host(&mut self) {
        let is_configured = self.origins.file.is_some()
            || self.origins.place("metricsProvider.httpHost").is_some()
            || self.metrics.host != Metrics::default().host;
        if !is_configured {
            let host = self.listen.rsplit_once(':').map_or("127.0.0.1", |(host, _)| host);
            host.clone_into(&mut self.metrics.host);
        }
    }

    /// Disables the Prometheus endpoint if its HTTP port is -1, or if it is configured for HTTPS
    /// only. Serving plain HTTP instead would expose metrics that the operator meant to protect.
    pub(crate) fn disable_metrics_without_http_port(&mut self) {
        let https_port = self.origins.value("metricsProvider.httpsPort");
        let wants_https = https_port.is_some_and(|port| port != NO_PORT);
        let http_port = self.origins.value("metricsProvider.httpPort");
        if !self.metrics.enabled || http_port.map_or(!wants_https, |port| port != NO_PORT) {
            return;
        }

        self.metrics.enabled = false;
        if wants_https {
            tracing::error!(
                "metricsProvider.httpsPort is not supported, so no metrics port is open; to get \
                 the metrics, set metricsProvider.httpPort, which has no TLS; to protect it, set \
                 metricsProvider.httpHost=127.0.0.1 and scrape it through a TLS proxy"
            );
        }
    }
}

/// Settings of the audit log, which records the user behind each change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Audit {
    /// Whether the audit log is enabled (`audit.enable`). Defaults to `false`.
    pub enabled: bool,
    /// The file to append audit lines to (`pinfold.auditFile`). With `None`, the default, they are
    /// written to the server log.
    pub file: Option<PathBuf>,
}

impl Audit {
    /// Applies an audit setting. Returns `false` if the setting is not recognized.
    pub(crate) fn set(&mut self, setting: &Setting) -> bool {
        match setting.name() {
            "audit.enable" => self.enabled = setting.is_true(),
            "pinfold.auditFile" => self.file = Some(PathBuf::from(setting.value)),
            _ => return false,
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_masks_the_token() {
        let config = Config::parse("pinfold.metricsToken=hunter2", "zoo.cfg").unwrap();
        assert_eq!(config.metrics.token.as_deref(), Some("hunter2"));
        assert!(!format!("{config:?}").contains("hunter2"));
    }
}
