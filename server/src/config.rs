//! Server settings, read from zoo.cfg, Java system properties and command-line flags.
//!
//! The documentation of each field gives the name of the setting that controls it, along with its
//! unit and default. For a list of all settings by topic, see `docs/reference/settings.md` in the
//! repository.

mod admin;
mod authentication;
mod command_line;
pub(crate) mod dynamic;
mod ensemble;
mod limits;
mod listen;
mod memory;
mod metrics;
mod origins;
mod parse;
mod properties;
mod protections;
#[doc(hidden)] // Only exported for `cargo x gen`.
pub mod reference;
mod revocation;
mod sasl;
mod setting;
mod spelling;
mod storage;
pub(crate) mod text;
mod tls;
mod validation;
mod words;

use std::path::PathBuf;
use std::time::Duration;

pub use admin::Admin;
pub use authentication::{Authentication, Credentials, DigestAlgorithm};
pub use ensemble::{Ensemble, Member};
pub(crate) use ensemble::{MYID, UNSET_ID, read_myid};
pub use limits::Limits;
pub use listen::ListenSource;
use listen::{Listen, is_consistent};
pub(crate) use memory::MemoryLimits;
pub use metrics::{Audit, Metrics};
pub use origins::Origins;
use pinfold_replication::NodeId;
pub(crate) use sasl::DEFAULT_SECTION;
pub use sasl::Sasl;
pub(crate) use storage::MARKERS;
pub use storage::Storage;
pub(crate) use tls::SERVER_TRUST_STORE;
pub use tls::{ClientAuth, PeerTls, StoreFile, Tls};
pub use words::Words;

use crate::error::ServerError;

/// The complete configuration of a server.
///
/// A release can add fields to this struct and its parts. End a struct literal with a default, as
/// in `..Config::default()`, or apply settings by name with [`Config::property`].
#[derive(Clone, Debug)]
pub struct Config {
    /// The `host:port` of the plaintext client port (`clientPortAddress` and `clientPort`), or an
    /// empty string if there is no such port. A zoo.cfg must name the port. Without a zoo.cfg, the
    /// default is `127.0.0.1:2181`.
    pub listen: String,
    /// The source of the `listen` address. The source determines whether a `server.N` line can
    /// override the address.
    pub listen_source: ListenSource,
    /// The directory that stores the snapshots (`dataDir`). It also stores the log unless
    /// `dataLogDir` is set. A zoo.cfg must contain this setting. Without a zoo.cfg, the default is
    /// `pinfold-data`.
    pub data_dir: PathBuf,
    /// The settings for the data directories, their repair and the retention of snapshots.
    pub storage: Storage,
    /// The length of a tick in milliseconds (`tickTime`), at least 1. The default session timeout
    /// bounds and `initLimit` are measured in ticks. Defaults to 3000 with a zoo.cfg and to 2000
    /// without one.
    pub tick_time_ms: u32,
    /// The shortest session timeout in milliseconds (`minSessionTimeout`). A client that requests
    /// less gets this value. `None`, the default, means 2 ticks.
    pub min_session_timeout_ms: Option<i32>,
    /// The longest session timeout in milliseconds (`maxSessionTimeout`). A client that requests
    /// more gets this value. `None`, the default, means 20 ticks.
    pub max_session_timeout_ms: Option<i32>,
    /// The limits on client connections, requests, watches and data.
    pub limits: Limits,
    /// The four-letter words that the server executes (`4lw.commands.whitelist`). With a zoo.cfg,
    /// the default is `srvr`. Without a zoo.cfg, the default is every word except `hand`, and
    /// except `dump`, `wchc` and `wchp` if clients must authenticate.
    pub four_letter_words: Words,
    /// The super user and ACL enforcement settings.
    pub authentication: Authentication,
    /// The settings for verifying client credentials.
    pub credentials: Credentials,
    /// The TLS settings for client connections.
    pub tls: Tls,
    /// The TLS settings for connections between servers.
    pub peer_tls: PeerTls,
    /// The settings for SASL and for mandatory authentication.
    pub sasl: Sasl,
    /// The settings of the HTTP admin server.
    pub admin: Admin,
    /// The settings of the Prometheus endpoint.
    pub metrics: Metrics,
    /// The settings of the audit log.
    pub audit: Audit,
    /// Whether an ensemble member keeps serving reads while it has no leader
    /// (`readonlymode.enabled`). The member only serves clients that accept read-only mode.
    /// Defaults to `false`.
    pub read_only: bool,
    /// The path of a control file that injects disk faults (`pinfold.diskFaults`). This is only
    /// meant for tests and is unset by default. See [`FaultyFileSystem`].
    ///
    /// [`FaultyFileSystem`]: pinfold_storage::FaultyFileSystem
    pub disk_faults: Option<PathBuf>,
    /// The number of log entries between snapshots (`snapCount`). A large entry counts as one entry
    /// per KiB. Defaults to 100,000.
    ///
    /// A second condition applies once the state reaches 32 MiB. The next snapshot then also waits
    /// until the log has grown by a quarter of the state's size.
    pub snapshot_every: u64,
    /// The number of log entries between two comparisons of the servers' state checksums
    /// (`pinfold.digestEvery`). A server that disagrees with the majority shuts down. Defaults to
    /// 1000, and 0 disables the comparison.
    pub digest_every: u64,
    /// The maximum rate at which a snapshot is sent to another server, in bytes per second
    /// (`pinfold.snapshotBytesPerSecond`). Defaults to 100 MiB per second, and 0 means unlimited.
    pub snapshot_bytes_per_second: usize,
    /// Whether clients may create znodes with a TTL (`extendedTypesEnabled`). Defaults to `false`.
    pub extended_types: bool,
    /// The interval at which the leader deletes empty containers and expired TTL znodes
    /// (`znode.container.checkIntervalMs`, in milliseconds). Defaults to 60 seconds.
    pub collect_interval: Duration,
    /// The maximum number of containers and TTL znodes deleted per minute
    /// (`znode.container.maxPerMinute`), at least 1. Defaults to 10,000.
    pub collect_per_minute: u32,
    /// How long to keep a container that has never had a child, in milliseconds
    /// (`znode.container.maxNeverUsedIntervalMs`). The default of 0 keeps such containers forever.
    pub unused_after_ms: i64,
    /// Whether clients may change the ensemble's membership with `reconfig` (`reconfigEnabled`).
    /// Defaults to `false`, in which case the membership follows the servers' `server.N` lines.
    pub reconfig_enabled: bool,
    /// Whether to listen for peers on all interfaces (`quorumListenOnAllIPs`). If `false`, the
    /// default, the server only listens on the address in its own `server.N` line.
    pub listens_to_peers_everywhere: bool,
    /// The time limit for a joining server to catch up with the leader, in ticks (`initLimit`).
    /// Defaults to 10.
    pub init_limit: u32,
    /// The value of `syncLimit`, in ticks. It is only reported to monitoring tools; consensus uses
    /// `pinfold.electionTimeoutMs`. Defaults to 5.
    pub sync_limit: u32,
    /// The shortest silence of the leader after which a follower starts an election
    /// (`pinfold.electionTimeoutMs`), from 200 milliseconds to 60 seconds. Defaults to 500
    /// milliseconds.
    pub election_timeout: Duration,
    /// Whether a configuration with a single `server.N` line runs a standalone server instead of an
    /// ensemble of one (`standaloneEnabled`). Defaults to `true`.
    pub standalone_enabled: bool,
    /// The members of the ensemble (the `server.N` lines). Empty by default.
    pub ensemble: Ensemble,
    /// The path of the zoo.cfg, or `None` if no file was read. Membership changes made by
    /// `reconfig` are saved next to this file.
    pub file: Option<PathBuf>,
    /// The text and the source of each setting that was given by name.
    pub origins: Origins,
}

impl Default for Config {
    /// Returns the configuration of a local server without a configuration file. Since it only
    /// listens on the loopback interface, it has no connection limits and allows all four-letter
    /// words except `hand`.
    fn default() -> Config {
        Config {
            listen: "127.0.0.1:2181".to_owned(),
            listen_source: ListenSource::Chosen,
            data_dir: PathBuf::from("pinfold-data"),
            storage: Storage::default(),
            tick_time_ms: 2000,
            min_session_timeout_ms: None,
            max_session_timeout_ms: None,
            limits: Limits::default(),
            four_letter_words: Words::All,
            authentication: Authentication::default(),
            credentials: Credentials::default(),
            tls: Tls::default(),
            peer_tls: PeerTls::default(),
            sasl: Sasl::default(),
            admin: Admin::default(),
            metrics: Metrics::default(),
            audit: Audit::default(),
            read_only: false,
            disk_faults: None,
            snapshot_every: 100_000,
            digest_every: 1000,
            snapshot_bytes_per_second: 100 << 20,
            extended_types: false,
            collect_interval: Duration::from_secs(60),
            collect_per_minute: 10_000,
            unused_after_ms: 0,
            reconfig_enabled: false,
            listens_to_peers_everywhere: false,
            init_limit: 10,
            sync_limit: 5,
            election_timeout: Duration::from_millis(500),
            standalone_enabled: true,
            ensemble: Ensemble::default(),
            file: None,
            origins: Origins::default(),
        }
    }
}

impl Config {
    /// Returns the configuration of a server that has no configuration file but is reachable from
    /// other hosts. It uses ZooKeeper's default connection limit and four-letter word whitelist.
    pub fn exposed() -> Config {
        Config {
            limits: Limits::exposed(),
            four_letter_words: Words::zookeeper_defaults(),
            ..Config::default()
        }
    }

    /// Returns `true` if this server is a member of an ensemble, including an ensemble of one.
    pub fn is_distributed(&self) -> bool {
        let is_named = self.ensemble.members().next().is_some();
        self.ensemble.has_peers() || is_named && !self.standalone_enabled
    }

    /// Sets the `host:port` of the client port, overriding any address from a configuration file.
    pub fn listen_on(&mut self, address: &str) {
        self.listen = address.to_owned();
        self.listen_source = ListenSource::Chosen;
    }

    /// Applies the client addresses from this server's `server.N` line, as ZooKeeper does.
    ///
    /// This must be called after all settings have been applied, because the server's ID is read
    /// from the data directory.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Listen`] if the line conflicts with `clientPort` or with
    /// `secureClientPort`.
    pub(crate) fn apply_own_server_line(&mut self, id: NodeId) -> Result<(), ServerError> {
        self.apply_own_secure_address(id)?;
        let own = self.ensemble.member(id).and_then(|member| member.client.as_ref());
        let Some(client) = own.filter(|_| self.listen_source != ListenSource::Chosen) else {
            return Ok(());
        };
        if self.listen_source == ListenSource::ClientPort && !is_consistent(&self.listen, client) {
            let reason = format!("clientPort conflicts with {client} in the server.{id} line");
            return Err(ServerError::Listen { address: self.listen.clone(), reason });
        }
        self.listen.clone_from(client);
        Ok(())
    }

    /// Applies the secure client address in the line of server `id`, as if it were in
    /// `secureClientPort`. An address that the program has chosen takes precedence.
    fn apply_own_secure_address(&mut self, id: NodeId) -> Result<(), ServerError> {
        let Some(secure) = self.ensemble.secure_address(id) else { return Ok(()) };
        if self.listen_source == ListenSource::Unsaid {
            // The plaintext port that a container implies only opens if there is no other port.
            self.listen.clear();
        }

        let host = self.origins.value("secureClientPortAddress").map(str::to_owned);
        let port = self.origins.value("secureClientPort").and_then(|port| port.parse().ok());
        let configured = Listen { host, port }.address();
        if self.tls.listen.is_some() && self.tls.listen != configured {
            return Ok(());
        }
        let conflicting = configured.filter(|address| !is_consistent(address, secure));

        // If the program has chosen an address, the server is reachable without those of the line.
        // A secure address that cannot be used then widens no access, and must not cause an outage.
        let obstacle = match conflicting {
            Some(_) => Some("secureClientPort conflicts with it"),
            None => self.tls.missing_store(),
        };
        if let Some(obstacle) = obstacle.filter(|_| self.listen_source == ListenSource::Chosen) {
            tracing::error!(
                "the secure client address {secure} in the server.{id} line is ignored, because \
                 {obstacle}"
            );
            return Ok(());
        }

        if let Some(address) = conflicting {
            let reason =
                format!("secureClientPort conflicts with {secure} in the server.{id} line");
            return Err(ServerError::Listen { address, reason });
        }
        self.tls.listen = Some(secure.to_owned());
        Ok(())
    }

    /// Returns the minimum and maximum session timeouts, in milliseconds.
    pub fn session_timeouts_ms(&self) -> (i32, i32) {
        let (min, max) = self.timeouts_ms();
        (min.max(1), max.max(min).max(1))
    }

    /// Returns the session timeout bounds as configured. The minimum may exceed the maximum.
    fn timeouts_ms(&self) -> (i32, i32) {
        let ticks = |count| {
            let tick = i32::try_from(self.tick_time_ms).unwrap_or(i32::MAX);
            tick.saturating_mul(count)
        };
        let min = self.min_session_timeout_ms.unwrap_or_else(|| ticks(2));
        (min, self.max_session_timeout_ms.unwrap_or_else(|| ticks(20)))
    }

    /// Returns the maximum number of znodes to delete in one collection pass. This is
    /// `collect_per_minute` scaled to `collect_interval`.
    pub(crate) fn collection_limit(&self) -> usize {
        let ms = u128::from(self.collect_per_minute) * self.collect_interval.as_millis();
        usize::try_from(ms.div_ceil(60_000)).unwrap_or(usize::MAX).max(1)
    }

    /// Returns the time from a collection pass that deleted `count` znodes to the next pass. It
    /// exceeds `collect_interval` if that is too short to keep to `collect_per_minute`.
    pub(crate) fn collection_delay(&self, count: usize) -> Duration {
        let per_znode = Duration::from_secs(60) / self.collect_per_minute.max(1);
        let paced = per_znode.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX));
        self.collect_interval.max(paced).max(Duration::from_millis(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_server_line_sets_the_client_address() {
        let line = "server.3=zoo3:2888:3888;127.0.0.1:2183\n";
        let listen = |text: &str| {
            let mut config = Config::parse(&format!("{line}{text}"), "zoo.cfg").unwrap();
            config.apply_own_server_line(3).map(|()| config.listen)
        };
        assert_eq!(listen("").unwrap(), "127.0.0.1:2183");
        assert_eq!(listen("secureClientPort=2281").unwrap(), "127.0.0.1:2183");
        assert_eq!(listen("clientPort=2183").unwrap(), "127.0.0.1:2183");
        assert_eq!(
            listen("clientPort=2183\nclientPortAddress=localhost").unwrap(),
            "127.0.0.1:2183"
        );
        for other in ["clientPort=2181", "clientPort=2183\nclientPortAddress=127.0.0.2"] {
            let error = listen(other).unwrap_err().to_string();
            assert!(error.contains("127.0.0.1:2183 in the server.3 line"), "{error}");
        }
        let mut config = Config::parse(line, "zoo.cfg").unwrap();
        config.apply_own_server_line(2).unwrap();
        assert_eq!(config.listen, "", "another server's line should not apply");
        config.listen_on("127.0.0.1:0");
        config.apply_own_server_line(3).unwrap();
        assert_eq!(config.listen, "127.0.0.1:0");
    }

    #[test]
    fn collection_limit_scales_with_the_interval() {
        let mut config = Config::parse("znode.container.maxPerMinute=600", "zoo.cfg").unwrap();
        assert_eq!(config.collection_limit(), 600);
        config.collect_interval = Duration::from_millis(150);
        assert_eq!(config.collection_limit(), 2);
        config.collect_interval = Duration::ZERO;
        assert_eq!(config.collection_limit(), 1, "the limit should be at least 1");
        assert_eq!([0, 1].map(|count| config.collection_delay(count).as_millis()), [1, 100]);
        assert!(Config::parse("znode.container.maxPerMinute=0", "zoo.cfg").is_err());
    }

    #[test]
    fn own_server_line_sets_the_secure_address() {
        let apply = |mut config: Config| {
            config.apply_own_server_line(3).map(|()| (config.listen, config.tls.listen))
        };
        let parse = |text: &str| Config::parse(text, "zoo.cfg").unwrap();
        for (text, plain, secure) in [
            ("server.3=h:1:2;3;4", "0.0.0.0:3", Some("0.0.0.0:4")),
            ("server.3=h:1:2;;[::1]:4", "", Some("[::1]:4")),
            ("server.3=h:1:2;;4\nclientPort=3", "0.0.0.0:3", Some("0.0.0.0:4")),
            ("server.3=h:1:2;;127.0.0.1:4\nsecureClientPort=4", "", Some("127.0.0.1:4")),
            ("server.3=h:1:2;3;4\nserver.3=h:1:2;3", "0.0.0.0:3", None),
            ("server.3=h:1:2;3;0", "0.0.0.0:3", None),
            ("server.2=h:1:2;;4", "", None),
        ] {
            let expected = (plain.to_owned(), secure.map(str::to_owned));
            assert_eq!(apply(parse(text)).unwrap(), expected, "{text}");
        }

        let mut config = parse("server.3=h:1:2;3;4\nsecureClientPort=5");
        let error = apply(config.clone()).unwrap_err().to_string();
        assert!(error.contains("secureClientPort conflicts with 0.0.0.0:4"), "{error}");
        config.tls.listen = Some("127.0.0.1:0".to_owned());
        assert_eq!(apply(config.clone()).unwrap().1, config.tls.listen);
    }

    #[test]
    fn unusable_secure_address_does_not_stop_a_server_with_a_chosen_address() {
        let stores = "ssl.keyStore.location=a\nssl.trustStore.location=b";
        for (settings, secure) in [
            ("", None),
            ("ssl.keyStore.location=a", None),
            ("ssl.keyStore.location=a\nssl.clientAuth=want", None),
            ("ssl.keyStore.location=a\nssl.clientAuth=none", Some("127.0.0.1:4")),
            ("ssl.keyStore.location=a\nssl.server.trustStore.location=b", Some("127.0.0.1:4")),
            (stores, Some("127.0.0.1:4")),
            (&format!("{stores}\nsecureClientPort=6"), Some("0.0.0.0:6")),
        ] {
            let text = format!("server.3=h:1:2;127.0.0.1:3;127.0.0.1:4\n{settings}");
            let mut config = Config::parse(&text, "zoo.cfg").unwrap();
            config.listen_on("h:5");
            config.apply_own_server_line(3).unwrap();
            assert_eq!((&*config.listen, config.tls.listen.as_deref()), ("h:5", secure), "{text}");
        }
    }
}
