//! Finds a ZooKeeper server that is running on a set of files.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::process::Pid;

use super::files::{Files, VERSION_DIR};

/// The classes that start a ZooKeeper server. The next argument is its configuration file.
const MAIN_CLASSES: [&str; 2] = [
    "org.apache.zookeeper.server.quorum.QuorumPeerMain",
    "org.apache.zookeeper.server.ZooKeeperServerMain",
];

/// Returns a process that has one of `files` open, or that is a server configured to use them.
///
/// ZooKeeper locks nothing, and opens no log until its first write. Only Linux, which has `/proc`,
/// reveals a server before that.
pub(super) fn find_server(files: &Files) -> Option<Pid> {
    let paths =
        Vec::from_iter(files.logs.iter().chain(&files.snapshots).map(|(_, path)| path.as_path()));
    let identity =
        |path: &Path| fs::metadata(path).ok().map(|metadata| (metadata.dev(), metadata.ino()));
    let newest = [files.snapshots.last(), files.logs.last()].into_iter().flatten();
    let ours = Vec::from_iter(newest.filter_map(|(_, path)| identity(path.parent()?)));
    pinfold_system::find_process_using(&paths).or_else(|| {
        fs::read_dir("/proc").ok()?.flatten().find_map(|entry| {
            let process = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            let directories = configured_directories(&entry.path())?;
            let mut theirs =
                directories.iter().filter_map(|directory| identity(&directory.join(VERSION_DIR)));
            theirs.any(|directory| ours.contains(&directory)).then_some(process)
        })
    })
}

/// Returns the `dataDir` and `dataLogDir` of the process that the directory `proc` describes, or
/// `None` if it is not a ZooKeeper server.
fn configured_directories(proc: &Path) -> Option<Vec<PathBuf>> {
    let command = fs::read(proc.join("cmdline")).ok()?;
    let command = String::from_utf8_lossy(&command);
    let words = command.split_terminator('\0').skip_while(|word| !MAIN_CLASSES.contains(word));
    // The process may have another working directory, and in a container another root.
    let resolve = |path: &str| match path.strip_prefix('/') {
        Some(path) => proc.join("root").join(path.trim_start_matches('/')),
        None => proc.join("cwd").join(path),
    };
    match Vec::from_iter(words)[..] {
        [_, config] => {
            let config = crate::input::read_small_file(&resolve(config)).ok()?;
            Some(config.lines().filter_map(directory_setting).map(resolve).collect())
        }
        [_, _port, data_dir, ..] => Some(vec![resolve(data_dir)]),
        _ => None,
    }
}

/// Returns the value of a line of zoo.cfg if it sets `dataDir` or `dataLogDir`.
fn directory_setting(line: &str) -> Option<&str> {
    let is_separator = |character: char| character.is_whitespace() || "=:".contains(character);
    let (key, value) = line.trim().split_once(is_separator)?;
    matches!(key, "dataDir" | "dataLogDir").then(|| value.trim_start_matches(is_separator))
}
