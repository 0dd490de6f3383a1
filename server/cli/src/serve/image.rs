//! Configures a server from the `ZOO_*` variables of ZooKeeper's official container image.
//!
//! That image turns the variables into a zoo.cfg with a shell script. Pinfold's image has no shell,
//! so the program builds the same settings in memory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use pinfold_server::internal::read_myid;
use pinfold_server::{Config, ServerError};
use pinfold_storage::{DataDir, OsFileSystem};

use super::pod;

const CONF_DIR: &str = "ZOO_CONF_DIR";
const DATA_DIR: &str = "ZOO_DATA_DIR";
const MY_ID: &str = "ZOO_MY_ID";
const SERVERS: &str = "ZOO_SERVERS";
const PLACE: &str = "the ZOO_* variables";
/// The client address of a container whose variables name none.
const DEFAULT_ADDRESS: &str = "0.0.0.0:2181";
/// The variable with which Bitnami's image turns on authentication.
const ENABLE_AUTH: &str = "ZOO_ENABLE_AUTH";
/// The variable that lists the members for Confluent's image.
const CONFLUENT_SERVERS: &str = "ZOOKEEPER_SERVERS";

/// The variables that hold one value, each with its key in zoo.cfg.
const SETTINGS: [(&str, &str); 12] = [
    (DATA_DIR, "dataDir"),
    ("ZOO_DATA_LOG_DIR", "dataLogDir"),
    ("ZOO_PORT", "clientPort"),
    ("ZOO_TICK_TIME", "tickTime"),
    ("ZOO_INIT_LIMIT", "initLimit"),
    ("ZOO_SYNC_LIMIT", "syncLimit"),
    ("ZOO_AUTOPURGE_SNAPRETAINCOUNT", "autopurge.snapRetainCount"),
    ("ZOO_AUTOPURGE_PURGEINTERVAL", "autopurge.purgeInterval"),
    ("ZOO_MAX_CLIENT_CNXNS", "maxClientCnxns"),
    ("ZOO_STANDALONE_ENABLED", "standaloneEnabled"),
    ("ZOO_ADMINSERVER_ENABLED", "admin.enableServer"),
    ("ZOO_4LW_COMMANDS_WHITELIST", "4lw.commands.whitelist"),
];

/// The variables that hold lines of zoo.cfg, separated by white space, each with an example.
const LISTS: [(&str, &str); 2] =
    [(SERVERS, "server.1=zoo1:2888:3888;2181"), ("ZOO_CFG_EXTRA", "snapCount=50000")];

/// The variables that show that the environment was written for Confluent's ZooKeeper image.
const CONFLUENT: [&str; 3] = ["ZOOKEEPER_CLIENT_PORT", CONFLUENT_SERVERS, "ZOOKEEPER_SERVER_ID"];

/// The `ZOO_*` variables of this process.
pub(super) struct ImageVariables {
    /// The variables that are not empty and have had no effect yet.
    unused: BTreeMap<String, String>,
    /// The variables that would configure Confluent's image.
    foreign: BTreeMap<String, String>,
    /// Whether the members of the ensemble come from `ZOO_SERVERS`.
    lists_servers: bool,
    /// Whether the environment is that of a server's container. Elsewhere, a stray variable such as
    /// `ZOO_PORT` must not expose the server or move its data.
    is_container: bool,
}

impl ImageVariables {
    pub(super) fn from_environment() -> ImageVariables {
        let text = |text: std::ffi::OsString| text.to_string_lossy().trim().to_owned();
        ImageVariables::new(std::env::vars_os().map(|(name, value)| (text(name), text(value))))
    }

    fn new(variables: impl Iterator<Item = (String, String)>) -> ImageVariables {
        // Kubernetes sets ZOO_PORT=tcp://ADDRESS in every pod if a service is named `zoo`.
        let is_setting = |value: &str| !value.is_empty() && !value.starts_with("tcp://");
        let settings = variables.filter(|(_, value)| is_setting(value));
        let (unused, mut foreign): (BTreeMap<_, _>, _) =
            settings.partition(|(name, _)| name.starts_with("ZOO_"));
        let is_confluent = CONFLUENT.iter().any(|name| foreign.contains_key(*name));
        let is_foreign = |name: &String| name.starts_with("ZOOKEEPER_") || name == "KAFKA_OPTS";
        foreign.retain(|name, _| is_confluent && is_foreign(name));
        let is_container = [CONF_DIR, MY_ID, SERVERS].iter().any(|name| unused.contains_key(*name));
        ImageVariables { unused, foreign, lists_servers: false, is_container }
    }

    /// Returns the zoo.cfg in `ZOO_CONF_DIR`, if there is one.
    pub(super) fn config_file(&mut self) -> Option<PathBuf> {
        let path = Path::new(&self.unused.remove(CONF_DIR)?).join("zoo.cfg");
        // A file that cannot be read must cause an error, not a server with other settings.
        (path.is_symlink() || !matches!(path.try_exists(), Ok(false))).then_some(path)
    }

    /// Returns `true` if the variables are meant for this server, and any of them is a setting.
    pub(super) fn has_settings(&self) -> bool {
        self.is_container
            && SETTINGS.iter().chain(&LISTS).any(|(name, _)| self.unused.contains_key(*name))
    }

    /// Builds the configuration. `ZOO_DATA_DIR` stays unused unless `sets_data_dir` is `true`.
    pub(super) fn config(&mut self, sets_data_dir: bool) -> Result<Config, ServerError> {
        self.lists_servers = self.unused.contains_key(SERVERS);
        let mut lines = vec![(PLACE, "tickTime=2000".to_owned())];
        lines.push((PLACE, format!("dataDir={}", Config::default().data_dir.display())));
        for (name, key) in
            SETTINGS.into_iter().filter(|(name, _)| sets_data_dir || *name != DATA_DIR)
        {
            let value = self.unused.remove(name);
            lines.extend(value.map(|value| (name, format!("{key}={}", value.replace('\n', " ")))));
        }
        for (name, example) in LISTS {
            for entry in self.unused.remove(name).unwrap_or_default().split_whitespace() {
                check_entry(name, entry, example)?;
                lines.push((name, entry.to_owned()));
            }
        }
        let text: String = lines.iter().map(|(_, line)| format!("{line}\n")).collect();
        let mut config = Config::parse(&text, PLACE);
        if let Err(ServerError::Setting { place, key, .. }) = &mut config
            && let Some((name, _)) =
                lines.iter().rfind(|(_, line)| line.starts_with(&format!("{key}=")))
        {
            (*name).clone_into(place);
        }
        let mut config = config?;

        // The official image lists the server itself, with port 2181, unless it is given a list.
        let names_port = lines.iter().any(|(_, line)| line.starts_with("clientPort="));
        if !names_port && config.tls.listen.is_none() {
            DEFAULT_ADDRESS.clone_into(&mut config.listen);
        }
        if !config.standalone_enabled && config.ensemble.members().next().is_none() {
            tracing::warn!("no server is listed in {SERVERS}, so this server runs standalone");
            config.standalone_enabled = true;
        }
        Ok(config)
    }

    /// Fails if ignoring a variable of another image would open the server to every client, or
    /// would start an empty service beside an ensemble.
    pub(super) fn reject_unsafe(&self, config: &Config) -> Result<(), ServerError> {
        let is_on = |value: &&String| {
            !["false", "no", "off", "0"].iter().any(|off| value.eq_ignore_ascii_case(off))
        };
        if let Some(value) = self.unused.get(ENABLE_AUTH).filter(is_on)
            && self.is_container
            && config.sasl.enforced_schemes().is_none()
        {
            let reason = "Pinfold does not read the variables of Bitnami's image, so every client \
                          would be admitted; set java.security.auth.login.config and \
                          sessionRequireClientSASLAuth=true, or remove the variable";
            return Err(invalid(ENABLE_AUTH, value, reason));
        }

        if let Some(list) = self.foreign.get(CONFLUENT_SERVERS)
            && count_members(list) > 1
            && config.ensemble.members().next().is_none()
            && DataDir::is_blank(&OsFileSystem, &config.data_dir)
        {
            let reason = "Pinfold does not read the variables of Confluent's image, so this server \
                          would serve an empty tree alone; list the members in ZOO_SERVERS and set \
                          ZOO_MY_ID, or remove the variable to start a new standalone server";
            return Err(invalid(CONFLUENT_SERVERS, list, reason));
        }
        Ok(())
    }

    /// Writes `ZOO_MY_ID` to the `myid` file of an ensemble's member. As in the official image, an
    /// existing file takes precedence.
    pub(super) fn write_id(&mut self, config: &Config) -> Result<(), ServerError> {
        if !config.ensemble.has_peers() {
            return Ok(());
        }
        let stored = read_myid(&config.data_dir).unwrap_or_default();
        let reason = "must be the N of this server's server.N entry";
        let Some(value) = self.unused.get(MY_ID) else {
            let is_required = self.lists_servers && stored.is_empty();
            return if is_required { Err(invalid(MY_ID, "", reason)) } else { Ok(()) };
        };
        if stored.is_empty() {
            let id = value.parse().ok().filter(|id| config.ensemble.member(*id).is_some());
            pod::write_id(config, id.ok_or_else(|| invalid(MY_ID, value, reason))?)?;
        } else if stored != *value {
            return Ok(());
        }
        self.unused.remove(MY_ID);
        Ok(())
    }

    /// Logs the names of the variables that have had no effect. Their values may be passwords.
    pub(super) fn warn_if_unused(mut self, config: &Config) {
        self.unused.retain(|name, value| name != DATA_DIR || Path::new(value) != config.data_dir);
        let mut by_reason = BTreeMap::<_, Vec<_>>::new();
        for name in self.unused.into_keys() {
            let reason = match &*name {
                _ if !self.is_container => "none of ZOO_SERVERS, ZOO_MY_ID and ZOO_CONF_DIR is set",
                MY_ID if config.ensemble.has_peers() => "the file myid or --pod-name sets the ID",
                MY_ID => "no other server is listed in ZOO_SERVERS, so this server runs alone",
                _ if SETTINGS.iter().chain(&LISTS).any(|(known, _)| *known == name) => {
                    "a configuration file or an option takes precedence"
                }
                _ => "Pinfold has no such variable",
            };
            by_reason.entry(reason).or_default().push(name);
        }
        for (reason, names) in by_reason {
            tracing::warn!("ignoring {}: {reason}", names.join(", "));
        }
        if !self.foreign.is_empty() {
            let effect =
                if config.ensemble.has_peers() { "" } else { ", so this server runs alone" };
            tracing::warn!(
                "ignoring {}: Pinfold does not read the variables of Confluent's image{effect}; \
                 use ZOO_SERVERS, ZOO_MY_ID and ZOO_CFG_EXTRA, or a zoo.cfg",
                Vec::from_iter(self.foreign.into_keys()).join(", ")
            );
        }
    }
}

/// Counts the `HOST:PORT:PORT` entries of `list`. Applications use the same variable for a list of
/// client addresses, which have one port each.
fn count_members(list: &str) -> usize {
    let has_two_ports = |entry: &&str| {
        entry.rsplit(']').next().is_some_and(|ports| ports.matches(':').count() >= 2)
    };
    list.split([';', ',', ' ']).filter(has_two_ports).count()
}

/// Checks that `entry` is `KEY=VALUE`. zoo.cfg would take any other text for an unknown setting,
/// and a server whose peers are listed in another syntax would run alone.
fn check_entry(name: &str, entry: &str, example: &str) -> Result<(), ServerError> {
    let is_key = |key: &str| key.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    if entry.split_once('=').is_some_and(|(key, _)| is_key(key)) {
        return Ok(());
    }
    let shown = entry.split_inclusive('=').next().unwrap_or_default();
    let reason = format!("expected entries such as {example}, separated by spaces, without quotes");
    Err(invalid(name, shown, &reason))
}

fn invalid(name: &str, value: &str, reason: &str) -> ServerError {
    let [place, key, value, reason] = ["environment", name, value, reason].map(str::to_owned);
    ServerError::Setting { place, key, value, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: &str = "server.1=a:2888:3888;2181 server.2=b:2888:3888;2181\nserver.3=c:1:2;2181";

    fn variables(pairs: &[(&str, &str)]) -> ImageVariables {
        ImageVariables::new(pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())))
    }

    #[test]
    fn variables_become_settings_and_the_others_remain() {
        let mut variables = variables(&[
            (SERVERS, THREE),
            (DATA_DIR, "/data"),
            ("ZOO_PORT", "tcp://10.0.0.1:2181"),
            ("ZOO_INIT_LIMIT", ""),
            ("ZOO_4LW_COMMANDS_WHITELIST", "stat, ruok"),
            ("ZOO_MAX_CLIENT_CNXNS", "5"),
            ("ZOO_CFG_EXTRA", "snapCount=7 maxClientCnxns=9"),
            ("ZOO_LOG4J_PROP", "INFO"),
        ]);
        let config = variables.config(true).unwrap();
        assert_eq!(config.ensemble.founders().voters, [1, 2, 3]);
        assert_eq!((&*config.listen, config.tick_time_ms), ("0.0.0.0:2181", 2000));
        assert_eq!((config.snapshot_every, config.limits.connections_per_address), (7, 9));
        assert_eq!(config.data_dir, Path::new("/data"));
        assert_eq!(variables.unused.into_keys().collect::<Vec<_>>(), ["ZOO_LOG4J_PROP"]);
    }

    #[test]
    fn stray_variable_configures_nothing() {
        let port = ("ZOO_PORT", "2182");
        assert!(!variables(&[port, (DATA_DIR, "/data")]).has_settings());
        assert!(variables(&[port, (MY_ID, "1")]).has_settings());
    }

    #[test]
    fn port_2181_is_implied_unless_a_variable_names_a_port() {
        for (extra, expected) in
            [("snapCount=7", DEFAULT_ADDRESS), ("secureClientPort=2281", ""), ("clientPort=0", "")]
        {
            let config = variables(&[(MY_ID, "1"), ("ZOO_CFG_EXTRA", extra)]).config(true).unwrap();
            assert_eq!(config.listen, expected, "{extra}");
        }
    }

    #[test]
    fn variable_of_another_image_is_refused_only_if_ignoring_it_is_unsafe() {
        let dir = tempfile::tempdir().unwrap();
        let refusal = |pairs: &[(&str, &str)]| {
            let container = [(MY_ID, "1"), (DATA_DIR, dir.path().to_str().unwrap())];
            let mut variables = variables(&[&container, pairs].concat());
            let config = variables.config(true).unwrap();
            variables.reject_unsafe(&config).err().map(|error| error.to_string())
        };
        let auth = (ENABLE_AUTH, "yes");
        let ensemble = (CONFLUENT_SERVERS, "a:2888:3888;b:2888:3888");
        assert!(refusal(&[auth]).unwrap().contains("sessionRequireClientSASLAuth=true"));
        assert!(refusal(&[ensemble]).unwrap().contains("list the members in ZOO_SERVERS"));

        for pairs in [
            &[(ENABLE_AUTH, "no")][..],
            &[auth, ("ZOO_CFG_EXTRA", "sessionRequireClientSASLAuth=true")],
            &[(CONFLUENT_SERVERS, "a:2888:3888")],
            &[(CONFLUENT_SERVERS, "[::1]:2181,[::2]:2181")],
            &[ensemble, (SERVERS, THREE)],
        ] {
            assert_eq!(refusal(pairs), None, "{pairs:?}");
        }
        pinfold_server::Server::builder().data_dir(&dir).start().unwrap().stop().unwrap();
        assert_eq!(refusal(&[ensemble]), None, "a server with data must keep starting");
    }

    #[test]
    fn invalid_value_is_reported_with_its_variable() {
        for (name, value) in [
            ("ZOO_TICK_TIME", "soon"),
            (SERVERS, "zoo1:2888:3888,zoo2:2888:3888"),
            (SERVERS, "\"server.1=a:1:2 server.2=b:1:2\""),
            (SERVERS, "server.1=a:1:2,server.2=b:1:2"),
            ("ZOO_CFG_EXTRA", "snapCount=many"),
        ] {
            let error = variables(&[(name, value)]).config(true).unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
    }

    #[test]
    fn only_a_listed_id_is_written_and_never_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let mut without_id = variables(&[(SERVERS, THREE)]);
        let config = without_id.config(true).unwrap();
        let config = Config { data_dir: dir.path().join("data"), ..config };
        assert!(without_id.write_id(&config).unwrap_err().to_string().contains(MY_ID));
        let is_used = |id| {
            let mut variables = variables(&[(MY_ID, id)]);
            variables.write_id(&config).map(|()| variables.unused.is_empty()).ok()
        };
        let outcomes = ["4", "two", "2", "2", "3"].map(is_used);
        assert_eq!(outcomes, [None, None, Some(true), Some(true), Some(false)]);
        assert_eq!(std::fs::read_to_string(config.data_dir.join("myid")).unwrap(), "2\n");
    }
}
