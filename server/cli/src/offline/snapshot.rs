//! `pinfold snapshot dump`, `verify` and `diff`, which print, check and compare stored states.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use pinfold_state::{Session, StateMachine};
use pinfold_storage::Inspection;
use serde::Serialize;

use super::image::Image;
use super::log::inspect;
use super::output::{OfflineError, Output, retry_read};
use super::ranges::views;
use super::znode::Znode;

/// The summary line of a snapshot.
#[derive(Debug, Serialize)]
struct Summary {
    snapshot: String,
    index: u64,
    zxid: String,
    znodes: usize,
    sessions: usize,
    data_bytes: u64,
    digest: String,
}

impl Summary {
    fn new(image: &Image) -> Summary {
        Summary {
            snapshot: image.source.clone(),
            index: image.index,
            zxid: format!("{:#x}", image.state.last_zxid()),
            znodes: image.state.node_count(),
            sessions: image.state.sessions().len(),
            data_bytes: image.state.data_size(),
            digest: format!("{:016x}", image.state.digest()),
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { snapshot, index, zxid, znodes, sessions, digest, .. } = self;
        write!(f, "{snapshot}: record {index}, zxid {zxid}, {znodes} znodes, ")?;
        write!(f, "{sessions} sessions, digest {digest}")
    }
}

/// The printable fields of a session. The password is secret and is left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct SessionView {
    session: String,
    timeout_ms: i32,
    attachment: u32,
}

impl SessionView {
    fn new(id: i64, session: &Session) -> SessionView {
        let Session { timeout_ms, attachment, .. } = *session;
        SessionView { session: format!("{id:#x}"), timeout_ms, attachment }
    }
}

impl fmt::Display for SessionView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SessionView { session, timeout_ms, attachment } = self;
        write!(f, "session {session} timeout {timeout_ms} ms attachment {attachment}")
    }
}

/// Calls `visit` for every znode in depth-first order, with parents before their children.
fn each_node(
    state: &StateMachine,
    mut visit: impl FnMut(Znode) -> Result<(), OfflineError>,
) -> Result<(), OfflineError> {
    let mut stack: Vec<String> = vec!["/".to_owned()];
    while let Some(path) = stack.pop() {
        let Some(node) = state.node_at(&path) else { continue };
        let first_child = stack.len();
        stack.extend(node.children().map(|child| child.to_string()));
        stack[first_child..].reverse();
        visit(Znode::new(&path, node))?;
    }
    Ok(())
}

/// Prints the summary, the sessions and the znodes of a state.
pub(crate) fn dump(out: &mut Output, source: &Path, at: Option<u64>) -> Result<bool, OfflineError> {
    let image = Image::load(source, at)?;
    out.print(&Summary::new(&image))?;
    for (id, session) in image.state.sessions().iter() {
        out.print(&SessionView::new(id, session))?;
    }
    each_node(&image.state, |znode| out.print(&znode))?;
    Ok(true)
}

/// Reads every snapshot in `source` and returns `true` if all are intact. A damaged snapshot is
/// reported and does not stop the others from being read.
pub(crate) fn verify(out: &mut Output, source: &Path) -> Result<bool, OfflineError> {
    if !source.is_dir() {
        out.print(&Summary::new(&Image::load(source, None)?))?;
        return Ok(true);
    }
    let mut is_intact = true;
    for view in views(&inspect(source)?) {
        is_intact &= verify_all(out, &view)?;
    }
    Ok(is_intact)
}

fn verify_all(out: &mut Output, directory: &Inspection) -> Result<bool, OfflineError> {
    let mut is_intact = true;
    for id in retry_read(|| directory.snapshots())? {
        match Image::of_snapshot(directory, id) {
            Ok(image) => out.print(&Summary::new(&image))?,
            // The server may have purged the snapshot since it was listed.
            Err(_) if !retry_read(|| directory.snapshots())?.contains(&id) => {}
            Err(failure) if failure.is_damage() => {
                let snapshot = directory.snapshot_path(id);
                let damage = failure.to_string();
                out.print(&Damaged { snapshot: snapshot.display().to_string(), damage })?;
                is_intact = false;
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(is_intact)
}

#[derive(Debug, Serialize)]
struct Damaged {
    snapshot: String,
    damage: String,
}

impl fmt::Display for Damaged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.damage)
    }
}

/// A znode, session or zxid that differs between the two states.
#[derive(Debug, Serialize)]
struct Difference {
    #[serde(flatten)]
    of: Subject,
    /// The side that has the item: `left`, `right` or `both`.
    on: &'static str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fields: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Subject {
    Znode(String),
    Session(String),
    Zxid(&'static str),
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.of {
            Subject::Znode(path) => write!(f, "znode {}", path.escape_debug())?,
            Subject::Session(id) => write!(f, "session {id}")?,
            Subject::Zxid(which) => write!(f, "the {which} zxid")?,
        }
        match self.on {
            "both" => write!(f, ": {}", self.fields.join(", ")),
            side => write!(f, ": on the {side} only"),
        }
    }
}

/// Prints the differences between two states and returns `true` if there are none.
pub(crate) fn diff(
    out: &mut Output,
    left: &Path,
    right: &Path,
    at: Option<u64>,
) -> Result<bool, OfflineError> {
    let left = Image::load(left, at)?;
    let right = Image::load(right, at)?;
    if left.index != right.index {
        crate::print_error(format_args!(
            "the left side is at record {} and the right side at record {}; use --at to compare \
             both at the same record",
            left.index, right.index
        ));
    }
    let left = &left.state;
    let right = &right.state;
    let mut same = left.digest() == right.digest();
    if left.last_zxid() != right.last_zxid() {
        let fields = vec![format!("{:#x} / {:#x}", left.last_zxid(), right.last_zxid())];
        out.print(&Difference { of: Subject::Zxid("last"), on: "both", fields })?;
        same = false;
    }
    same &= compare_sessions(out, left, right)?;
    same &= compare_nodes(out, left, right)?;
    Ok(same)
}

fn compare_sessions(
    out: &mut Output,
    left: &StateMachine,
    right: &StateMachine,
) -> Result<bool, OfflineError> {
    let mut same = true;
    let mut pairs: BTreeMap<i64, (Option<&Session>, Option<&Session>)> = BTreeMap::new();
    for (id, session) in left.sessions().iter() {
        pairs.entry(id).or_default().0 = Some(session);
    }
    for (id, session) in right.sessions().iter() {
        pairs.entry(id).or_default().1 = Some(session);
    }
    for (id, pair) in pairs {
        let (on, fields) = match pair {
            (Some(left), Some(right)) if left == right => continue,
            (Some(left), Some(right)) => ("both", session_differences(left, right)),
            (Some(_), None) => ("left", Vec::new()),
            _ => ("right", Vec::new()),
        };
        same = false;
        out.print(&Difference { of: Subject::Session(format!("{id:#x}")), on, fields })?;
    }
    Ok(same)
}

fn session_differences(left: &Session, right: &Session) -> Vec<String> {
    let mut found = Vec::new();
    if left.timeout_ms != right.timeout_ms {
        found.push(format!("timeout_ms {} / {}", left.timeout_ms, right.timeout_ms));
    }
    if left.attachment != right.attachment {
        found.push(format!("attachment {} / {}", left.attachment, right.attachment));
    }
    if left.password != right.password {
        found.push("password".to_owned());
    }
    found
}

fn compare_nodes(
    out: &mut Output,
    left: &StateMachine,
    right: &StateMachine,
) -> Result<bool, OfflineError> {
    let mut same = true;
    let mut report = |out: &mut Output, path: String, on, fields| {
        same = false;
        out.print(&Difference { of: Subject::Znode(path), on, fields })
    };
    each_node(left, |znode| {
        let Some(node) = right.node_at(&znode.path) else {
            return report(out, znode.path, "left", Vec::new());
        };
        let other = Znode::new(&znode.path, node);
        if znode == other {
            Ok(())
        } else {
            report(out, znode.path.clone(), "both", znode.differences(&other))
        }
    })?;
    each_node(right, |znode| match left.node_at(&znode.path) {
        Some(_) => Ok(()),
        None => report(out, znode.path, "right", Vec::new()),
    })?;
    Ok(same)
}
