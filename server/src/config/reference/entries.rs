//! The name, default, unit and effect of every server setting.
//!
//! Run `cargo x gen` after editing this file to update `docs/reference/settings.md`.

use super::{SettingDoc, Topic};

/// Builds a list of [`SettingDoc`] values.
///
/// Each entry is a doc comment that describes the effect, followed by a line such as
/// `"key" | "alias" = "default" in "unit";`. Only the first key is required.
macro_rules! settings {
    ($(
        $(#[doc = $doc:literal])+
        $($key:literal)|+ $(= $value:literal)? $(in $unit:literal)?;
    )+) => {
        &[$(SettingDoc {
            keys: &[$($key),+],
            value: settings!(@optional $($value)?),
            unit: settings!(@optional $($unit)?),
            effect: concat!($($doc),+).trim_ascii(),
        }),+]
    };
    (@optional $text:literal) => { Some($text) };
    (@optional) => { None };
}

/// The supported settings, with the defaults that apply when the server reads a zoo.cfg.
pub const TOPICS: &[Topic] = &[
    Topic { title: "Client ports", settings: CLIENT_PORTS },
    Topic { title: "Sessions", settings: SESSIONS },
    Topic { title: "Storage", settings: STORAGE },
    Topic { title: "Ensemble", settings: ENSEMBLE },
    Topic { title: "Limits", settings: LIMITS },
    Topic { title: "Container and TTL znodes", settings: CONTAINERS },
    Topic { title: "Authentication and ACLs", settings: AUTHENTICATION },
    Topic { title: "SASL", settings: SASL },
    Topic { title: "TLS for clients", settings: CLIENT_TLS },
    Topic { title: "TLS between servers", settings: PEER_TLS },
    Topic { title: "Admin server", settings: ADMIN },
    Topic { title: "Monitoring and auditing", settings: MONITORING },
];

const CLIENT_PORTS: &[SettingDoc] = settings! {
    /// The plaintext client port. 0 or -1 disables it. A client address in this server's
    /// `server.<id>` line also opens it, and must agree with it. If nothing names a client port, a
    /// standalone server refuses to start. A member then votes, logs an error and is not ready.
    "clientPort";
    /// The address on which the plaintext port listens, instead of all interfaces. Requires
    /// `clientPort`.
    "clientPortAddress";
    /// The client port that only accepts TLS. 0 or -1 disables it. A secure client address in this
    /// server's `server.<id>` line also opens it, and must agree with it. Only read from zoo.cfg.
    "secureClientPort" = "0";
    /// The address on which the TLS port listens, instead of all interfaces. Requires
    /// `secureClientPort`. Only read from zoo.cfg.
    "secureClientPortAddress";
};

const SESSIONS: &[SettingDoc] = settings! {
    /// The length of a tick, at least 1. The default session timeout bounds and `initLimit` are
    /// measured in ticks.
    "tickTime" = "3000" in "ms";
    /// The shortest session timeout. A client that requests less gets this value. -1 means 2 ticks.
    /// Must not exceed `maxSessionTimeout`.
    "minSessionTimeout" = "-1" in "ms";
    /// The longest session timeout. A client that requests more gets this value. -1 means 20 ticks.
    "maxSessionTimeout" = "-1" in "ms";
};

const STORAGE: &[SettingDoc] = settings! {
    /// The directory that stores the snapshots, the `myid` file and, unless `dataLogDir` is set,
    /// the log. The default only applies without a zoo.cfg. With a zoo.cfg, either this setting or
    /// `--data-dir` is required.
    "dataDir" = "pinfold-data";
    /// The directory that stores the log, instead of `dataDir`.
    "dataLogDir";
    /// Whether missing directories are created at startup. With `false`, a missing directory is an
    /// error. A mount point exists even without its disk, so use `pinfold.requireInitialize` there.
    "datadir.autocreate" = "true";
    /// Whether a server without data refuses to start unless `dataDir` and `dataLogDir` each
    /// contain a file named `initialize`, or `join` if the server must only join an existing
    /// ensemble. With `true`, a disk that is not mounted is not mistaken for an empty one. The
    /// server deletes the files once it has data.
    "pinfold.requireInitialize" = "false";
    /// Whether the server is marked as temporary, as in a test. Workers then do not relay an outbox
    /// that other servers use, and no file descriptors are reserved for the HTTP ports. The setting
    /// deletes no data. `pinfold work --dev` and an embedded server without a data directory set it
    /// themselves.
    "pinfold.temporary" = "false";
    /// Whether a server with an empty data directory may start a new service, alone or as part of
    /// an ensemble. With `false`, the directory must contain a file named `initialize`, so a lost
    /// disk is not mistaken for a new one.
    "db.autocreate" = "true";
    /// Whether every voter must be reachable and empty before a new ensemble is bootstrapped. With
    /// `false`, a majority suffices, so two empty servers can start a second ensemble while the
    /// third server, which has the data, is down.
    "pinfold.bootstrapNeedsAllVoters" = "true";
    /// Whether the server repairs a damaged or missing log, vote register or identity file by
    /// itself. With `false`, it stops and names the file. A damaged snapshot is always replaced.
    "pinfold.autoRepair" = "true";
    /// How many entries are logged between snapshots. Large entries count once per KiB. Once the
    /// state reaches 32 MiB, the log must also grow by a quarter of the state's size before the
    /// next snapshot.
    "snapCount" = "100000" in "log entries";
    /// How many snapshots to keep. Values below 3 are raised to 3.
    "autopurge.snapRetainCount" | "snapRetainCount" = "3" in "snapshots";
    /// With any positive value, old snapshots are deleted after each new one. 0 keeps all
    /// snapshots. Unlike in ZooKeeper, the value is not an interval, so its optional unit (`ms`,
    /// `s`, `m`, `h` or `d`) has no effect.
    "autopurge.purgeInterval" = "1";
    /// For tests only. The path of a file that is read before every write and sync, and that may
    /// contain `slow MS`, `hang` or `full` to simulate a disk fault.
    "pinfold.diskFaults";
};

const ENSEMBLE: &[SettingDoc] = settings! {
    /// A member of the ensemble, as `HOST:PEER_PORT:ELECTION_PORT[:observer][;[HOST:]CLIENT_PORT]`.
    /// A secure client address can follow a second semicolon, as in `;2181;2281` or `;;HOST:2281`.
    /// Each server reads its own ID from the `myid` file in `dataDir`. See
    /// [Ensembles](../servers/tutorial.md#move-to-real-machines).
    "server.<id>";
    /// The path of a file that contains all `server.<id>` lines and nothing else. The server
    /// updates this setting after a `reconfig`. Only read from zoo.cfg.
    "dynamicConfigFile";
    /// Only accepted if all voters are in one group and have the same nonzero weight. Weighted and
    /// hierarchical quorums are not supported.
    "group.<name>" | "weight.<id>";
    /// Whether a configuration with a single `server.<id>` line runs a standalone server. With
    /// `false`, it runs an ensemble of one, which can have observers. Without any such line, see
    /// [A lost member list](../servers/deployment.md#a-lost-member-list).
    "standaloneEnabled" = "true";
    /// Whether clients may change the membership with `reconfig`. With `false`, the membership
    /// follows the servers' `server.<id>` lines.
    "reconfigEnabled" = "false";
    /// How long a joining server has to catch up with the leader, and how long to wait for a
    /// disconnected server to return.
    "initLimit" = "10" in "ticks";
    /// Only reported to monitoring tools. Set `pinfold.electionTimeoutMs` instead.
    "syncLimit" = "5" in "ticks";
    /// How long the leader may be silent, from 200 to 60,000. Each follower starts an election
    /// after a random time between this value and twice this value. Use the same value on all
    /// servers.
    "pinfold.electionTimeoutMs" = "500" in "ms";
    /// Whether to listen for peers on all interfaces instead of on the address in this server's
    /// `server.<id>` line. With `false`, the peer port opens once the name in that line resolves.
    "quorumListenOnAllIPs" = "false";
    /// Whether a server without a leader keeps serving reads to clients that accept read-only mode.
    /// Those reads may be stale.
    "readonlymode.enabled" = "false";
    /// How many entries are logged between two comparisons of the servers' state checksums. A
    /// server that disagrees with the majority shuts down. 0 disables the comparison.
    "pinfold.digestEvery" = "1000" in "log entries";
    /// The maximum rate at which a snapshot is sent to another server (100 MiB/s by default). 0
    /// means unlimited.
    "pinfold.snapshotBytesPerSecond" = "104857600" in "bytes/s";
};

const LIMITS: &[SettingDoc] = settings! {
    /// The maximum number of connections from one IP address. Further connections are closed
    /// immediately. 0 means unlimited.
    "maxClientCnxns" = "60" in "connections";
    /// The maximum total number of client connections. Further connections are closed immediately.
    /// With 0, only the limit on open files applies, less a reserve for the server's own use.
    "maxCnxns" = "0" in "connections";
    /// The maximum size of a request, which also limits the size of a znode's data. The server
    /// closes a connection that sends a larger request. Values above 32 MiB are lowered to 32 MiB.
    "jute.maxbuffer" = "1048575" in "bytes";
    /// The maximum number of pending requests across all clients. The server stops reading requests
    /// while the limit is reached. 0 means unlimited.
    "globalOutstandingLimit" = "0" in "requests";
    /// The limit on the memory of the znodes, in bytes. At the limit, writes that add data fail
    /// with `QUOTA_EXCEEDED`. Defaults to a quarter of the
    /// [memory cap](../servers/sizing.md#the-memory-cap), and 0 means unlimited.
    "pinfold.dataBytes";
    /// The maximum size of the pending requests across all clients (256 MiB by default, or 1/64 of
    /// the memory cap if that is less). The server stops reading requests while the limit is
    /// exceeded. With 0, it handles one at a time.
    "pinfold.outstandingBytes" = "268435456" in "bytes";
    /// The maximum memory for partly received requests across all connections (256 MiB by default,
    /// or 1/32 of the memory cap if that is less). From half of it, requests above 4 KiB take
    /// turns, and the server disconnects clients that send less than 64 KiB of their request in 2
    /// seconds. 0 means unlimited.
    "pinfold.partialRequestBytes" = "268435456" in "bytes";
    /// The maximum size of one connection's pending requests and unsent responses (8 MiB by
    /// default). The server stops reading from the connection while the limit is exceeded. In a
    /// multi read, the operations after the limit fail with `QUOTA_EXCEEDED`.
    "pinfold.connectionBytes" = "8388608" in "bytes";
    /// The maximum size of the responses and events that a client may leave unread before it is
    /// disconnected (1 GiB by default).
    "pinfold.unreadBytes" = "1073741824" in "bytes";
    /// The maximum memory for unread responses and events across all connections. When it is
    /// exceeded, the server disconnects the clients that have left the most unread for the longest
    /// time. The default is lowered to 1/8 of the memory cap, or raised to a higher
    /// `pinfold.unreadBytes`. 0 means unlimited.
    "pinfold.totalUnreadBytes" = "1073741824" in "bytes";
    /// The time after which the server closes a connection that has not sent its handshake, or that
    /// does not read the response to a four-letter word. At least 1.
    "nio.sessionlessCnxnTimeout" = "10000" in "ms";
    /// The maximum number of watches per connection. A watch counts one extra time for every full
    /// 256 bytes of its path. A request that would exceed the limit fails with `QUOTA_EXCEEDED`. 0
    /// means unlimited.
    "pinfold.watchesPerConnection" = "1000000" in "watches";
    /// The limit on the memory of all watches, in bytes, of which one connection may use half. A
    /// request that would exceed it fails with `QUOTA_EXCEEDED`. Defaults to 1/8 of the
    /// [memory cap](../servers/sizing.md#the-memory-cap), and 0 means unlimited.
    "pinfold.watchBytes";
    /// Whether writes that exceed a hard quota fail with `QUOTA_EXCEEDED`.
    "enforceQuota" = "false";
};

const CONTAINERS: &[SettingDoc] = settings! {
    /// Whether clients may create znodes with a TTL.
    "extendedTypesEnabled" = "false";
    /// The interval at which the leader deletes empty containers and expired TTL znodes.
    "znode.container.checkIntervalMs" = "60000" in "ms";
    /// The maximum number of containers and TTL znodes that are deleted per minute, at least 1.
    "znode.container.maxPerMinute" = "10000" in "znodes";
    /// The time after which a container that never had a child is deleted. 0 keeps such containers
    /// forever.
    "znode.container.maxNeverUsedIntervalMs" = "0" in "ms";
};

const AUTHENTICATION: &[SettingDoc] = settings! {
    /// **Warning:** `yes` disables all ACL checks, which gives every client full access. The server
    /// then logs a warning at each start. No other value has an effect, not even `true`. As in
    /// ZooKeeper, `yes` is ignored after `zookeeper.skipACL` in zoo.cfg, and after `-DskipACL` in
    /// the environment variables.
    "skipACL" = "no";
    /// Whether clients may authenticate with a user name and password through the `digest` scheme.
    "DigestAuthenticationProvider.enabled" = "true";
    /// The `user:hash` identity of a digest user that bypasses all ACL checks.
    "DigestAuthenticationProvider.superDigest";
    /// **Warning:** after a change, existing `digest` ACL entries stop matching their passwords.
    /// Selects the password hash algorithm, which is `SHA1`, `SHA-256`, `SHA-512` or `SHA3-256`.
    "DigestAuthenticationProvider.digestAlg" = "SHA1";
    /// Enables the `sasl`, `x509` or `ensemble` scheme. The value is the ZooKeeper class
    /// `SASLAuthenticationProvider`, `X509AuthenticationProvider` or
    /// `EnsembleAuthenticationProvider`, with or without its package. Custom classes are ignored
    /// with a warning. A JAAS file also enables `sasl`, and a TLS port `x509`.
    "authProvider.<name>";
    /// Whether clients must authenticate with one of the `enforce.auth.schemes` before they send
    /// other requests.
    "enforce.auth.enabled" = "false";
    /// The comma-separated schemes that satisfy `enforce.auth.enabled`. Each scheme must be
    /// enabled.
    "enforce.auth.schemes";
    /// The comma-separated names of this ensemble. A client that sends a different name with the
    /// `ensemble` scheme is disconnected. If unset, any name is accepted.
    "ensembleAuthName";
    /// The certificate subject of a TLS client that bypasses all ACL checks.
    "X509AuthenticationProvider.superUser";
};

const SASL: &[SettingDoc] = settings! {
    /// The path of the JAAS file that lists the users and their passwords. SASL is disabled without
    /// it. DIGEST-MD5 is the only supported mechanism.
    "java.security.auth.login.config";
    /// The section of the JAAS file to read.
    "sasl.serverconfig" = "Server";
    /// Whether clients must authenticate with SASL before they send other requests. Overrides the
    /// `enforce.auth` settings, and requires a JAAS file.
    "sessionRequireClientSASLAuth" = "false";
    /// Whether a client that fails SASL may continue unauthenticated. Has no effect if SASL is
    /// required.
    "allowSaslFailedClients" = "false";
    /// A SASL user that bypasses all ACL checks. Use different suffixes to list several users.
    "superUser" | "superUser.<name>";
    /// A password that replaces the one that the JAAS file gives the user `super`.
    "SASLAuthenticationProvider.superPassword";
    /// Whether to forbid DIGEST-MD5, which disables SASL.
    "fips-mode" = "false";
};

const CLIENT_TLS: &[SettingDoc] = settings! {
    /// Whether the plaintext client port also accepts TLS.
    "client.portUnification" = "false";
    /// The path of the store that holds the server's private key and certificate chain. Required
    /// for TLS. If a PEM store has no key, the key is read from the file with the same name and the
    /// extension `.key`.
    "ssl.keyStore.location";
    /// The path of the store that holds the trusted certificates and CAs. Required to verify client
    /// certificates, unless `ssl.server.trustStore.location` is set.
    "ssl.trustStore.location";
    /// The path of a store that replaces `ssl.trustStore.location`. It has its own type and
    /// password. If both are set and this one cannot be loaded, the server logs an error and trusts
    /// no client certificate.
    "ssl.server.trustStore.location";
    /// The format of the store, which is `JKS`, `PKCS12` or `PEM`. If unset, it is inferred from
    /// the file extension.
    "ssl.keyStore.type" | "ssl.trustStore.type" | "ssl.server.trustStore.type";
    /// The password of the store. If unset, the password is empty.
    "ssl.keyStore.password" | "ssl.trustStore.password" | "ssl.server.trustStore.password";
    /// The path of a file whose first line is the password of the store. Overrides the `password`
    /// setting.
    "ssl.keyStore.passwordPath" | "ssl.trustStore.passwordPath"
        | "ssl.server.trustStore.passwordPath";
    /// Whether the key store and the trust store are reloaded when they change. The old
    /// certificates stay in use if reloading fails, and while the new ones are expired or not yet
    /// valid.
    "client.certReload" = "false";
    /// Whether clients must present a trusted certificate. With `need` they must, with `want` they
    /// may omit it, and with `none` the server does not request one.
    "ssl.clientAuth" = "need";
    /// Whether a client's certificate must match the address that it connects from.
    "ssl.clientHostnameVerification" = "false";
    /// With `false`, `ssl.clientHostnameVerification` has no effect.
    "ssl.hostnameVerification" = "true";
    /// Whether a certificate matches a client if one of its host names resolves to the client's
    /// address.
    "ssl.allowReverseDnsLookup" = "false";
    /// The comma-separated TLS versions to enable, out of `TLSv1.2` and `TLSv1.3`. If unset, both
    /// are enabled. Older versions are dropped with a warning. If both keys are set,
    /// `ssl.enabledProtocols` is used.
    "ssl.enabledProtocols" | "ssl.protocol";
    /// The comma-separated cipher suites to enable, by their Java names. If unset, all supported
    /// suites are enabled.
    "ssl.ciphersuites";
    /// The time limit for a TLS handshake.
    "ssl.handshakeDetectionTimeoutMillis" = "10000" in "ms";
    /// The maximum number of concurrent TLS handshakes. Further connections are closed. 0 means
    /// unlimited.
    "netty.server.outstandingHandshake.limit" = "0" in "handshakes";
    /// The scheme of the identity that a certificate gives a client. Any value other than `x509` is
    /// rejected.
    "ssl.authProvider" = "x509";
};

const PEER_TLS: &[SettingDoc] = settings! {
    /// **Warning:** with `false`, anyone who can reach a peer port can act as a server of the
    /// ensemble. With `true`, this server uses TLS for connections to and from its peers.
    "sslQuorum" = "false";
    /// Whether the peer port accepts both TLS and plaintext connections. Use this only while you
    /// enable `sslQuorum` in a rolling restart.
    "portUnification" = "false";
    /// The path of the store that holds the private key and certificate chain that this server
    /// presents to its peers. The admin server also uses it for HTTPS.
    "ssl.quorum.keyStore.location";
    /// The path of the store that holds the certificates and CAs that are trusted for peers. The
    /// admin server also uses it to verify HTTPS clients.
    "ssl.quorum.trustStore.location";
    /// The format of the store, which is `JKS`, `PKCS12` or `PEM`. If unset, it is inferred from
    /// the file extension.
    "ssl.quorum.keyStore.type" | "ssl.quorum.trustStore.type";
    /// The password of the store. If unset, the password is empty.
    "ssl.quorum.keyStore.password" | "ssl.quorum.trustStore.password";
    /// The path of a file whose first line is the password of the store. Overrides the `password`
    /// setting.
    "ssl.quorum.keyStore.passwordPath" | "ssl.quorum.trustStore.passwordPath";
    /// Whether the `ssl.quorum` key store and trust store are reloaded when they change.
    "sslQuorumReloadCertFiles" = "false";
    /// **Warning:** with `want` or `none`, a peer can connect without a certificate. With `need`,
    /// it must present a trusted one.
    "ssl.quorum.clientAuth" = "need";
    /// Whether a peer's certificate must match the host in its `server.<id>` line. `false` also
    /// disables `ssl.quorum.clientHostnameVerification`.
    "ssl.quorum.hostnameVerification" = "true";
    /// Whether the certificate of an incoming peer connection must match its source address or the
    /// host of a known peer.
    "ssl.quorum.clientHostnameVerification" = "true";
    /// Whether a certificate matches a peer if one of its host names resolves to the peer's
    /// address.
    "ssl.quorum.allowReverseDnsLookup" = "true";
    /// The TLS versions to enable between servers, in the format of `ssl.enabledProtocols`.
    "ssl.quorum.enabledProtocols" | "ssl.quorum.protocol";
    /// The cipher suites to enable between servers, in the format of `ssl.ciphersuites`.
    "ssl.quorum.ciphersuites";
    /// The time limit for the TLS handshake of an incoming peer connection.
    "ssl.quorum.handshakeDetectionTimeoutMillis" = "10000" in "ms";
    /// Accepted for compatibility. Any value other than `x509` is rejected.
    "ssl.quorum.authProvider" = "x509";
};

const ADMIN: &[SettingDoc] = settings! {
    /// Whether to start the HTTP admin server. `false`, in upper or lower case, disables it, and
    /// any other value enables it. If unset, it only runs when `pinfold serve` is given a zoo.cfg.
    "admin.enableServer";
    /// The address to listen on. ZooKeeper listens on all interfaces by default.
    "admin.serverAddress" = "127.0.0.1";
    /// The port to listen on. 0 selects a free port. If the port is in use, the server runs without
    /// an admin server.
    "admin.serverPort" = "8080";
    /// The URL path under which the commands are served.
    "admin.commandURL" = "/commands";
    /// How long a caller may take to send the headers of a request, and how long it may pause while
    /// it sends a body or reads a response. The connection is then closed.
    "admin.idleTimeout" = "30000" in "ms";
    /// Whether the port accepts HTTPS as well as HTTP. HTTPS uses the `ssl.quorum` stores.
    "admin.portUnification" = "false";
    /// Whether the port only accepts HTTPS.
    "admin.forceHttps" = "false";
    /// Whether HTTPS clients must present a trusted certificate.
    "admin.needClientAuth" = "false";
    /// Whether the `snapshot` command, which downloads all data, is enabled.
    "admin.snapshot.enabled" = "true";
    /// Whether the `restore` command, which replaces all data with an uploaded snapshot, is
    /// enabled.
    "admin.restore.enabled" = "true";
    /// The minimum time between two `snapshot` commands, and between two `restore` commands.
    "admin.rateLimiterIntervalInMS" = "300000" in "ms";
    /// Whether a caller on the same machine may run admin commands and read all metrics without
    /// credentials. If unset, it may, except for `dump`, `watches` and `watches_by_path` on a
    /// server that has an administrator. Set it to `false` behind a reverse proxy, which makes
    /// every caller look local. `snapshot`, `restore` and the console always need credentials.
    "pinfold.adminTrustsLocalCallers";
    /// Whether the admin server offers the web console.
    "pinfold.console" = "true";
    /// Whether every identity that the server knows may log in to the console from any machine, to
    /// read and change the znodes and jobs that its ACLs allow. Sessions, servers and `/zookeeper`
    /// stay with administrators.
    "pinfold.consoleTeamLogin" = "false";
};

const MONITORING: &[SettingDoc] = settings! {
    /// The comma-separated four-letter words that the server executes. `*` allows every word except
    /// `hand`, which must be listed by name. `srvr` is always allowed.
    "4lw.commands.whitelist" = "srvr";
    /// Set this to `org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider` to enable
    /// the Prometheus endpoint. Custom classes are ignored with a warning.
    "metricsProvider.className" = "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider";
    /// The address on which the Prometheus endpoint listens.
    "metricsProvider.httpHost" = "0.0.0.0";
    /// The port of the Prometheus endpoint. 0 selects a free port, and -1 disables it. If only
    /// `metricsProvider.httpsPort` is set, no port opens, and the server logs an error.
    "metricsProvider.httpPort" = "7000";
    /// Whether the Prometheus endpoint exports process metrics such as CPU time and memory use.
    "metricsProvider.exportJvmInfo" = "true";
    /// The maximum number of task queues that the Prometheus endpoint exports, in the order of
    /// their paths. Each queue has 15 series.
    "pinfold.metricsQueues" = "200" in "queues";
    /// A secret with which a caller may read the metrics that contain znode names, such as those of
    /// queues. The caller sends `Authorization: Bearer TOKEN`. The token grants nothing else.
    "pinfold.metricsToken";
    /// Whether to write an audit log, which records the user behind each change.
    "audit.enable" = "false";
    /// The path of the file that audit lines are appended to. If unset, they are written to the
    /// server log.
    "pinfold.auditFile";
};

/// The defaults that differ when there is no zoo.cfg. Each tuple has the key, the default for a
/// server on the loopback interface, and the default for a server that other hosts can reach.
pub const DEFAULTS_WITHOUT_FILE: &[(&str, &str, &str)] = &[
    ("tickTime", "2000", "2000"),
    ("maxClientCnxns", "0", "60"),
    ("4lw.commands.whitelist", "*", "srvr"),
    ("enforceQuota", "true", "true"),
];

/// The ZooKeeper settings that have no effect and do not cause a warning.
pub const SILENTLY_IGNORED: &[SettingDoc] = settings! {
    /// Pinfold has one network implementation, which supports both plaintext and TLS.
    "serverCnxnFactory";
    /// Pinfold has one TLS implementation.
    "ssl.sslProvider" | "ssl.quorum.sslProvider";
};

/// The ZooKeeper settings that prevent startup. An entry with a value is only rejected if it has
/// that value.
pub const REJECTED: &[SettingDoc] = settings! {
    /// Revocation checks are not supported, so revoked certificates would be accepted.
    "ssl.crl" | "ssl.ocsp" | "ssl.quorum.crl" | "ssl.quorum.ocsp" = "true";
    /// Java classes cannot be loaded.
    "ssl.context.supplier.class" | "ssl.quorum.context.supplier.class";
    /// SASL between servers is not supported. Use `sslQuorum` instead.
    "quorum.auth.enableSasl" | "quorum.auth.learnerRequireSasl"
        | "quorum.auth.serverRequireSasl" = "true";
    /// Permissions are only granted by ACLs.
    "letAnySaslUserDoX";
};
