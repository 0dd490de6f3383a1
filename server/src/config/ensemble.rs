//! The ensemble membership, as configured by the `server.N` lines.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use pinfold_proto::Member;
use pinfold_proto::configuration::{Configuration, MAX_ID};
use pinfold_proto::internal::split_secure_address;
use pinfold_replication::{Membership, NodeId};
use pinfold_storage::FileSystem;
use rustix::process::geteuid;

use crate::config::setting::Setting;
use crate::config::text;
use crate::config::{Config, properties};
use crate::error::ServerError;

/// The name of the file in the data directory that contains the server's ID.
pub(crate) const MYID: &str = "myid";
/// The content of `myid` that ZooKeeper reads as no ID.
pub(crate) const UNSET_ID: &str = "-1";

/// The configured members of the ensemble, keyed by server ID. Empty for a standalone server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ensemble {
    members: BTreeMap<NodeId, Member>,
    /// The `host:port` for TLS clients in each `server.N` line that has one.
    secure_addresses: BTreeMap<NodeId, String>,
    /// The file and line of each member's `server.N` setting, for use in messages.
    places: BTreeMap<NodeId, String>,
    groups: BTreeMap<String, Vec<NodeId>>,
    weights: BTreeMap<NodeId, u64>,
    /// The file and line of the first `group` or `weight` setting, if any.
    first_weight_place: Option<String>,
    warnings: Vec<String>,
}

impl Config {
    /// Returns `initLimit` as a duration. A joining server must catch up within this time. We also
    /// wait this long for a disconnected server to return.
    pub(crate) fn init_timeout(&self) -> Duration {
        Duration::from_millis(u64::from(self.tick_time_ms) * u64::from(self.init_limit))
    }

    /// Returns the longest time that it takes to detect an unresponsive leader.
    pub(crate) fn leader_timeout(&self) -> Duration {
        2 * self.election_timeout
    }
}

impl Ensemble {
    /// Returns an iterator over the members in order of ID.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// Returns the member with the given ID.
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.get(&id)
    }

    /// Returns the secure client address in the `server.N` setting for `id`, as `host:port`.
    pub(super) fn secure_address(&self, id: NodeId) -> Option<&str> {
        self.secure_addresses.get(&id).map(String::as_str)
    }

    /// Returns the file and line of the `server.N` setting for `id`.
    pub(crate) fn place(&self, id: NodeId) -> &str {
        self.places.get(&id).map_or("the configuration", String::as_str)
    }

    /// Returns a warning for each `server.N` setting that replaced an earlier one.
    pub(crate) fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns `true` if more than one server is configured.
    pub fn has_peers(&self) -> bool {
        self.members.len() > 1
    }

    /// Returns the initial contents of `/zookeeper/config` for a new ensemble of these servers.
    pub fn configuration(&self) -> Configuration {
        Configuration { members: self.members.clone(), version: 0 }
    }

    /// Returns the initial consensus membership for a new ensemble of these servers.
    pub fn founders(&self) -> Membership {
        let ids = |observers: bool| {
            let matching = self.members().filter(move |member| member.is_observer == observers);
            matching.map(|member| member.id).collect()
        };
        Membership { voters: ids(false), learners: ids(true), ..Membership::default() }
    }

    /// Returns this server's ID, which is read from the `myid` file in the data directory.
    ///
    /// A server without peers does not need the file. Such a server falls back to the ID in its
    /// `server.N` line, or to 1 if there is no such line. Without any such line, an ID of -1 counts
    /// as a missing file.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Identity`] if `myid` does not contain a valid ID. If several servers
    /// are configured, the file must also exist, and its ID must match a `server.N` line.
    pub fn own_id(&self, fs: &dyn FileSystem, data_dir: &Path) -> Result<NodeId, ServerError> {
        let path = data_dir.join(MYID);
        let invalid = |reason: String| Err(ServerError::Identity { path: path.clone(), reason });
        let id = match read_myid(fs, data_dir) {
            Ok(line) if line == UNSET_ID && self.members.is_empty() => 1,
            Ok(line) => match line.parse() {
                Ok(id @ 0..=MAX_ID) => id,
                _ => {
                    return invalid(format!(
                        "{line:?} is not a valid server ID; write the N of this server's server.N \
                         line, or 1 if there are no such lines"
                    ));
                }
            },
            Err(_) if !self.has_peers() => self.members.keys().next().copied().unwrap_or(1),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return invalid(format!("{error}; give user {} access to it", geteuid().as_raw()));
            }
            Err(error) => {
                return invalid(format!(
                    "{error}; the file must contain the N of this server's server.N line"
                ));
            }
        };
        if self.has_peers() && !self.members.contains_key(&id) {
            return invalid(format!(
                "contains ID {id}, but the configuration has no server.{id} line"
            ));
        }
        Ok(id)
    }

    /// Reads the members from the `dynamicConfigFile`, where ZooKeeper stores them after a
    /// `reconfig`.
    ///
    /// As in ZooKeeper, a relative path is resolved against the working directory. The file must
    /// list all the members and must not contain any other settings.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be read, if it has an invalid line, or if zoo.cfg also
    /// lists members.
    pub(crate) fn read_file(&mut self, pointer: &Setting) -> Result<(), ServerError> {
        if self.members().next().is_some() {
            return Err(pointer.invalid("move all server.N lines into this file"));
        }
        let path = PathBuf::from(pointer.value);
        let text = text::read(&path).map_err(|source| ServerError::ConfigFile { path, source })?;
        properties::for_each(&text, pointer.value, |setting| {
            if self.set(setting)? {
                Ok(())
            } else {
                Err(setting.invalid("a dynamicConfigFile may only contain server.N lines"))
            }
        })
    }

    /// Rereads the members from the zoo.cfg at `path` and its dynamic file. Returns `None` on
    /// failure.
    ///
    /// The result can differ from the running configuration. For a rolling restart, operators edit
    /// the files on all servers before they restart any server.
    pub(crate) fn reread(path: &Path) -> Option<Ensemble> {
        let text = text::read(path).ok()?;
        let mut ensemble = Ensemble::default();
        let read = properties::for_each(&text, "", |setting| match setting.key {
            "dynamicConfigFile" => ensemble.read_file(setting),
            _ => ensemble.set(setting).map(drop),
        });
        read.ok().map(|()| ensemble)
    }

    /// Applies a `server`, `group` or `weight` setting. Returns `false` for any other setting.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the ID or the value is invalid.
    pub(crate) fn set(&mut self, setting: &Setting) -> Result<bool, ServerError> {
        let number = |text: &str| match text.trim().parse() {
            Ok(id @ 0..=MAX_ID) => Ok(id),
            _ => Err(setting.invalid("the server ID must be a non-negative integer")),
        };
        if setting.key.starts_with("group.") || setting.key.starts_with("weight.") {
            self.first_weight_place.get_or_insert_with(|| setting.place.to_owned());
        }
        if let Some(name) = setting.key.strip_prefix("group.") {
            let ids: Result<_, _> = setting.value.split(':').map(number).collect();
            self.groups.insert(name.to_owned(), ids?);
            return Ok(true);
        }
        if let Some(id) = setting.key.strip_prefix("weight.") {
            self.weights.insert(number(id)?, setting.number()?);
            return Ok(true);
        }
        let Some(id) = setting.key.strip_prefix("server.") else { return Ok(false) };
        let id = number(id)?;
        let invalid = |reason: String| setting.invalid(&reason);
        let (value, secure) = split_secure_address(setting.value).map_err(invalid)?;
        let member = Member::parse(id, value).map_err(invalid)?;
        // If a key is repeated, the last line wins, as in any Java properties file.
        self.members.insert(id, member);
        self.secure_addresses.remove(&id);
        // Port 0 disables the TLS port, as it does in `secureClientPort`.
        if let Some(address) = secure.filter(|address| !address.ends_with(":0")) {
            self.secure_addresses.insert(id, address);
        }
        if let Some(earlier) = self.places.insert(id, setting.place.to_owned()) {
            self.warnings.push(format!(
                "{}: server.{id} is repeated and replaces {earlier}; remove one of the lines, or \
                 give each server its own ID",
                setting.place
            ));
        }
        Ok(true)
    }

    /// Checks that the `server`, `group` and `weight` settings are consistent with each other.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the voters do not all have an equal vote, or if
    /// observers are configured without an ensemble to observe.
    pub(crate) fn check(&self, standalone_enabled: bool) -> Result<(), ServerError> {
        let Membership { voters, learners, .. } = self.founders();
        let invalid = |place: &str, key: &str, reason: &str| {
            Err(Setting { place, key, value: "" }.invalid(reason))
        };
        if let Some(place) = &self.first_weight_place {
            let weight = |id: &NodeId| self.weights.get(id).copied().unwrap_or(1);
            let weights: BTreeSet<u64> = voters.iter().map(weight).collect();
            let has_all_voters = |group: &Vec<NodeId>| voters.iter().all(|id| group.contains(id));
            if self.groups.len() > 1
                || !self.groups.values().all(has_all_voters)
                || weights.len() > 1
                || weights.contains(&0)
            {
                let reason = "weighted quorums are not supported; remove the group and weight \
                              lines, or put all voters in one group with equal weights";
                return invalid(place, "group", reason);
            }
        }
        let Some(observer) = learners.first() else { return Ok(()) };
        match voters.len() {
            0 => invalid(self.place(*observer), "server", "observers need at least one voter"),
            1 if standalone_enabled => {
                let reason = "a single voter with observers requires standaloneEnabled=false";
                invalid(self.place(*observer), "server", reason)
            }
            _ => Ok(()),
        }
    }
}

/// Returns the first line of the `myid` file in `data_dir`, without surrounding white space. As in
/// ZooKeeper, further lines are ignored.
pub(crate) fn read_myid(fs: &dyn FileSystem, data_dir: &Path) -> io::Result<String> {
    let file = fs.open_to_read(&data_dir.join(MYID))?;
    let mut bytes = vec![0; file.size()?.min(1024) as usize];
    file.read_at(&mut bytes, 0)?;
    Ok(text::decode(&bytes).lines().next().unwrap_or_default().trim().to_owned())
}

#[cfg(test)]
mod tests {
    use pinfold_storage::OsFileSystem;

    use super::*;

    #[test]
    fn own_id_is_read_from_myid() {
        let dir = tempfile::tempdir().unwrap();
        let mut ensemble = Ensemble::default();
        assert_eq!(ensemble.own_id(&OsFileSystem, dir.path()).unwrap(), 1);
        for (key, value) in [("server.4", "a:1:2"), ("server.5", "b:1:2:observer")] {
            assert!(ensemble.set(&Setting { place: "test", key, value }).unwrap());
        }
        assert_eq!(ensemble.founders().voters, [4]);
        assert_eq!(ensemble.founders().learners, [5]);
        let missing = ensemble.own_id(&OsFileSystem, dir.path()).unwrap_err().to_string();
        assert!(missing.contains("myid"), "{missing}");
        for (text, id) in [("5\n", Some(5)), ("5\n4\n", Some(5)), ("6", None), ("x", None)] {
            std::fs::write(dir.path().join(MYID), text).unwrap();
            assert_eq!(ensemble.own_id(&OsFileSystem, dir.path()).ok(), id, "{text}");
        }
        ensemble.set(&Setting { place: "test", key: "server.4", value: "c:1:2" }).unwrap();
        assert_eq!(ensemble.member(4).unwrap().host, "c", "the last line should win");
    }

    #[test]
    fn only_a_server_without_members_accepts_an_unset_id() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(MYID), "-1\n").unwrap();
        let mut ensemble = Ensemble::default();
        assert_eq!(ensemble.own_id(&OsFileSystem, dir.path()).unwrap(), 1);
        for key in ["server.1", "server.2"] {
            ensemble.set(&Setting { place: "test", key, value: "a:1:2" }).unwrap();
            let refusal = ensemble.own_id(&OsFileSystem, dir.path()).unwrap_err().to_string();
            assert!(refusal.contains("not a valid server ID; write the N"), "{refusal}");
        }
    }
}
