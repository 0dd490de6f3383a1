//! The `wchs`, `wchc` and `wchp` words, which report on watches.
//!
//! As in ZooKeeper, these words ignore child watches. The watch count in `mntr` includes them.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use crate::connection::Connections;

pub(super) fn summary(connections: &Connections) -> String {
    let (watchers, paths, watches) = connections.watches().data_totals();
    format!("{watchers} connections watching {paths} paths\nTotal watches:{watches}\n")
}

/// Formats the watched paths, grouped by session.
pub(super) fn by_connection(connections: &Connections) -> String {
    let mut text = String::new();
    for (session, paths) in by_session(connections) {
        let _ = writeln!(text, "{session:#x}");
        for path in &paths {
            let _ = writeln!(text, "\t{path}");
        }
    }
    text.push('\n');
    text
}

/// Formats the watching sessions, grouped by path.
pub(super) fn by_path(connections: &Connections) -> String {
    let mut text = String::new();
    for (path, sessions) in sessions_by_path(connections) {
        let _ = writeln!(text, "{path}");
        for id in &sessions {
            let _ = writeln!(text, "\t{id:#x}");
        }
    }
    text.push('\n');
    text
}

pub(in crate::admin) fn sessions_by_path(
    connections: &Connections,
) -> BTreeMap<Arc<str>, Vec<i64>> {
    let mut by_path: BTreeMap<Arc<str>, Vec<i64>> = BTreeMap::new();
    for (session, paths) in by_session(connections) {
        for path in paths {
            by_path.entry(path).or_default().push(session);
        }
    }
    by_path
}

pub(in crate::admin) fn by_session(connections: &Connections) -> Vec<(i64, Vec<Arc<str>>)> {
    let by_watcher = connections.watches().by_watcher();
    let table = connections.table();
    let session = |(id, paths)| {
        let connection = table.get(id)?;
        Some((connection.session_id(), Vec::from_iter::<std::collections::BTreeSet<_>>(paths)))
    };
    by_watcher.into_iter().filter_map(session).collect()
}
