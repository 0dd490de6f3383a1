//! Settings of the HTTP admin server.

use std::time::Duration;

use crate::config::listen::Listen;
use crate::config::setting::Setting;
use crate::config::{ClientAuth, Tls};
use crate::error::ServerError;

/// Settings of the admin server, which serves the admin commands, the console and the health probes
/// over HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admin {
    /// Whether to start the admin server (`admin.enableServer`). With `None`, the default, the
    /// program that starts the server decides. For example, `pinfold serve` starts the admin server
    /// if the command is given a zoo.cfg.
    pub enabled: Option<bool>,
    /// The host name or address to listen on (`admin.serverAddress`). Defaults to `127.0.0.1`,
    /// whereas ZooKeeper listens on all interfaces.
    pub address: String,
    /// The port to listen on (`admin.serverPort`). Defaults to 8080, and 0 selects a free port.
    pub port: u16,
    /// How long a caller may take to send the headers of a request, and how long it may pause while
    /// it sends a body or reads a response (`admin.idleTimeout`, in milliseconds). The connection
    /// is then closed. Defaults to 30 seconds.
    pub idle_timeout: Duration,
    /// The URL path under which the commands are served, without a trailing slash
    /// (`admin.commandURL`). Defaults to `/commands`.
    pub command_url: String,
    /// Whether the port accepts HTTPS as well as HTTP (`admin.portUnification`). Defaults to
    /// `false`.
    pub port_unification: bool,
    /// Whether the port only accepts HTTPS (`admin.forceHttps`). Defaults to `false`.
    pub force_https: bool,
    /// Whether HTTPS clients must present a certificate (`admin.needClientAuth`). Defaults to
    /// `false`.
    pub need_client_auth: bool,
    /// The minimum time between two `snapshot` commands, and between two `restore` commands
    /// (`admin.rateLimiterIntervalInMS`, in milliseconds). Defaults to 5 minutes.
    pub rate_limit: Duration,
    /// Whether the `snapshot` command is enabled (`admin.snapshot.enabled`). Defaults to `true`.
    pub snapshots: bool,
    /// Whether the `restore` command, which replaces all data with an uploaded snapshot, is enabled
    /// (`admin.restore.enabled`). Defaults to `true`.
    pub restores: bool,
}

impl Default for Admin {
    fn default() -> Admin {
        Admin {
            enabled: None,
            address: "127.0.0.1".to_owned(),
            port: 8080,
            idle_timeout: Duration::from_secs(30),
            command_url: "/commands".to_owned(),
            port_unification: false,
            force_https: false,
            need_client_auth: false,
            rate_limit: Duration::from_secs(300),
            snapshots: true,
            restores: true,
        }
    }
}

impl Admin {
    /// Applies an admin server setting. Returns `false` if the setting is not recognized.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the value is invalid.
    pub(crate) fn set(&mut self, setting: &Setting) -> Result<bool, ServerError> {
        let Some(name) = setting.name().strip_prefix("admin.") else { return Ok(false) };
        match name {
            // Before 3.10, ZooKeeper treats any value other than `false` as true for this setting.
            "enableServer" => {
                let is_enabled = !setting.value.eq_ignore_ascii_case("false");
                self.enabled = Some(setting.lenient_bool(is_enabled, ["false", "true"]));
            }
            "serverAddress" => setting.value.clone_into(&mut self.address),
            "serverPort" => self.port = setting.number()?,
            "idleTimeout" => {
                self.idle_timeout = Duration::from_millis(setting.number::<u64>()?.max(1));
            }
            "commandURL" => {
                let path = setting.value.trim_end_matches('/');
                if !path.is_empty() && !path.starts_with('/') {
                    return Err(setting.invalid("must start with '/'"));
                }
                path.clone_into(&mut self.command_url);
            }
            "portUnification" => self.port_unification = setting.is_true(),
            "forceHttps" => self.force_https = setting.protection()?,
            "needClientAuth" => self.need_client_auth = setting.protection()?,
            "rateLimiterIntervalInMS" => {
                self.rate_limit = Duration::from_millis(setting.number()?);
            }
            "snapshot.enabled" => self.snapshots = setting.is_true(),
            "restore.enabled" => self.restores = setting.is_true(),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the `host:port` to listen on, or `None` if the admin server is disabled.
    pub(crate) fn listen(&self) -> Option<String> {
        let host = self.address.clone();
        let port = i32::from(self.port);
        self.enabled?.then(|| Listen { host: Some(host), port: Some(port) }.into_address())
    }

    /// Returns the TLS settings of the admin server, or `None` if HTTPS is disabled. The admin
    /// server uses the same key store and trust store as the connections between servers.
    pub(crate) fn tls(&self, peer_tls: &Tls) -> Option<Tls> {
        let mut tls = peer_tls.clone();
        tls.client_auth = if self.need_client_auth { ClientAuth::Need } else { ClientAuth::None };
        tls.verify_client_address = false;
        (self.port_unification || self.force_https).then_some(tls)
    }
}
