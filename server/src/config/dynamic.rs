//! Saves the membership to the dynamic configuration file after a `reconfig`.
//!
//! As in ZooKeeper, the file is named `zoo.cfg.dynamic.VERSION` and is stored next to zoo.cfg. The
//! server updates zoo.cfg to point to the new file. Operators and tools read a server's role from
//! the dynamic file.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf, absolute};

use pinfold_proto::Configuration;
use pinfold_replication::NodeId;

use crate::config::{Ensemble, properties, text};

/// The prefixes of the keys that are removed from zoo.cfg when the dynamic file is written.
const MOVED: [&str; 5] = ["server.", "group", "weight", "dynamicConfigFile", "peerType"];
/// The keys that take over the secure client address from this server's `server.N` line.
const SECURE_KEYS: [&str; 2] = ["secureClientPort", "secureClientPortAddress"];

/// Writes `members` to a new dynamic file and updates the zoo.cfg at `config` to point to it. The
/// previous zoo.cfg is kept with a `.bak` suffix.
///
/// The members have no secure client addresses, so that of server `id` moves into zoo.cfg. It is
/// taken from the files, which may have been edited, or from `running` if they cannot be read.
pub(crate) fn write(
    config: &Path,
    members: &Configuration,
    id: NodeId,
    running: &Ensemble,
) -> io::Result<()> {
    let mut current = text::read(config)?;
    let listed = Ensemble::reread(config);
    let secure = listed.as_ref().unwrap_or(running).secure_address(id);
    if let Some((host, port)) = secure.and_then(|address| address.rsplit_once(':')) {
        // This comes first, because the new dynamic file can replace the one that has the address.
        let host = host.trim_matches(['[', ']']);
        current = without(&current, |key| SECURE_KEYS.contains(&key));
        current.push_str(&format!("secureClientPort={port}\nsecureClientPortAddress={host}\n"));
        back_up(config)?;
        replace_atomically(config, &current)?;
    }

    let mut name = absolute(config)?.into_os_string();
    name.push(format!(".dynamic.{:x}", members.version));
    let dynamic = PathBuf::from(name);
    let all = members.to_string();
    let lines: Vec<&str> = all.lines().filter(|line| !line.starts_with("version=")).collect();
    replace_atomically(&dynamic, &lines.join("\n"))?;

    let mut edited = without(&current, |key| MOVED.iter().any(|moved| key.starts_with(moved)));
    edited.push_str(&format!("dynamicConfigFile={}\n", dynamic.display()));
    if edited != current {
        if secure.is_none() {
            back_up(config)?;
        }
        replace_atomically(config, &edited)?;
    }
    Ok(())
}

/// Returns `text` without the settings whose key matches `is_left_out`.
fn without(text: &str, is_left_out: impl Fn(&str) -> bool) -> String {
    properties::lines_without(text, is_left_out).iter().flat_map(|line| [line, "\n"]).collect()
}

fn back_up(config: &Path) -> io::Result<()> {
    let mut backup = config.as_os_str().to_owned();
    backup.push(".bak");
    fs::copy(config, backup).map(drop)
}

/// Atomically replaces the contents of a file. After a power failure, the file has either its old
/// or its new contents.
fn replace_atomically(path: &Path, content: &str) -> io::Result<()> {
    let mut temp_path = path.as_os_str().to_owned();
    temp_path.push(".tmp");
    let mut file = File::create(&temp_path)?;
    if let Ok(metadata) = fs::metadata(path) {
        // Preserve the permissions, since the file may contain passwords.
        file.set_permissions(metadata.permissions())?;
    }
    file.write_all(content.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temp_path, path)?;
    match path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        Some(dir) => File::open(dir)?.sync_all(),
        None => File::open(".")?.sync_all(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::config::Config;

    #[test]
    fn members_are_moved_to_the_dynamic_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("zoo.cfg");
        let before = "# ours\ndataDir=/data\nserver.1=a:1:2;3\nserver.2=b:1:2\\\n;3\n\
                      standaloneEnabled=false\ntickTime=1000\n";
        fs::write(&path, before).unwrap();
        let lines = "server.1=a:1:2:participant;0.0.0.0:3\nserver.3=c:1:2:observer;0.0.0.0:3";
        let members = Configuration::parse(&format!("{lines}\nversion=100000002")).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        write(&path, &members, 1, &Ensemble::default()).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let dynamic = dir.path().join("zoo.cfg.dynamic.100000002");
        assert_eq!(fs::read_to_string(&dynamic).unwrap(), lines);
        let expected = format!(
            "# ours\ndataDir=/data\nstandaloneEnabled=false\ntickTime=1000\ndynamicConfigFile={}\n",
            dynamic.display()
        );
        assert_eq!(fs::read_to_string(&path).unwrap(), expected);
        assert_eq!(fs::read_to_string(dir.path().join("zoo.cfg.bak")).unwrap(), before);
        // Reading the configuration back should give the same members.
        let config = Config::read(&path).unwrap();
        assert_eq!(config.ensemble.configuration().members, members.members);
        // A later change is written to a new file.
        let later = Configuration { version: 0x1_0000_0005, ..members };
        write(&path, &later, 1, &Ensemble::default()).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.ends_with("zoo.cfg.dynamic.100000005\n"), "{text}");
        assert_eq!(text.matches("dynamicConfigFile").count(), 1);
    }

    #[test]
    fn own_secure_address_is_kept_in_zoo_cfg() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("zoo.cfg");
        let before = "secureClientPort=4\nserver.1=a:1:2;3;[::1]:4\nserver.2=b:1:2;3;5\n";
        fs::write(&path, before).unwrap();
        let running = Config::read(&path).unwrap().ensemble;
        let members = Configuration { version: 1, ..running.configuration() };
        let rewrite = || {
            write(&path, &members, 1, &running).unwrap();
            fs::read_to_string(&path).unwrap()
        };
        let text = rewrite();
        assert!(text.starts_with("secureClientPort=4\nsecureClientPortAddress=::1\ndyn"), "{text}");
        assert_eq!(fs::read_to_string(dir.path().join("zoo.cfg.bak")).unwrap(), before);

        // An operator's edit survives, whether it is in zoo.cfg or in the dynamic file.
        fs::write(&path, text.replace("Port=4", "Port=6")).unwrap();
        assert!(rewrite().starts_with("secureClientPort=6\n"));
        fs::write(dir.path().join("zoo.cfg.dynamic.1"), "server.1=a:1:2;3;7").unwrap();
        assert!(rewrite().starts_with("secureClientPort=7\nsecureClientPortAddress=0.0.0.0\ndyn"));
    }
}
