//! Decodes log records into the lines that `log dump` prints.

use std::fmt;

use pinfold_replication::EntryKind;
use pinfold_state::{Body, CreateKind, Entry, Op};
use pinfold_storage::Record;
use serde::Serialize;

use super::znode::{self, Content};
use crate::output::escape;

/// A decoded log record, which can be printed as text or JSON.
#[derive(Debug, Serialize)]
pub(crate) struct Line {
    index: u64,
    term: u64,
    file: String,
    offset: u64,
    bytes: usize,
    #[serde(flatten)]
    kind: RecordKind,
}

#[derive(Debug, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum RecordKind {
    /// The empty record that a new leader appends at the start of its term.
    Empty,
    /// A Raft membership change.
    Membership,
    Entry(EntryView),
}

#[derive(Debug, Serialize)]
struct EntryView {
    body: &'static str,
    time_ms: i64,
    session: String,
    cxid: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    attachment: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout_ms: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    auth: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ops: Vec<OpView>,
}

#[derive(Debug, Default, Serialize)]
struct OpView {
    op: &'static str,
    path: String,
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    data: Option<Content>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    flags: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acl: Option<Vec<String>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    inherits_acl: bool,
}

impl Line {
    /// Decodes `record`, or returns a message that explains why it cannot be decoded.
    pub(crate) fn new(file: &str, offset: u64, record: &Record) -> Result<Line, String> {
        let kind = match EntryKind::from_u8(record.kind) {
            None => return Err(format!("record {} has an unknown kind", record.index)),
            Some(EntryKind::Membership) => RecordKind::Membership,
            Some(EntryKind::Normal) if record.data.is_empty() => RecordKind::Empty,
            Some(EntryKind::Normal) => {
                let entry = Entry::decode(&record.data);
                RecordKind::Entry(entry_view(
                    &entry.map_err(|e| format!("record {}: {e}", record.index))?,
                ))
            }
        };
        let index = record.index;
        let term = record.term;
        let bytes = record.data.len();
        Ok(Line { index, term, file: file.to_owned(), offset, bytes, kind })
    }
}

fn entry_view(entry: &Entry) -> EntryView {
    let mut view = EntryView {
        body: "",
        time_ms: entry.time_ms,
        session: format!("{:#x}", entry.session_id),
        cxid: entry.cxid,
        attachment: entry.attachment,
        timeout_ms: None,
        error: None,
        auth: entry.auth.iter().map(|id| format!("{}:{}", id.scheme, id.id)).collect(),
        ops: Vec::new(),
    };
    // Session passwords are secret and are never printed.
    view.body = match &entry.body {
        Body::Epoch => "epoch",
        Body::CreateSession { timeout_ms, .. } => {
            view.timeout_ms = Some(*timeout_ms);
            "create_session"
        }
        Body::Attach { timeout_ms, .. } => {
            view.timeout_ms = Some(*timeout_ms);
            "attach"
        }
        Body::CloseSession => "close_session",
        Body::Request(op) => {
            view.ops.push(op_view(op));
            "request"
        }
        Body::Multi(ops) => {
            view.ops = ops.iter().map(op_view).collect();
            "multi"
        }
        Body::Void(error) => {
            view.error = Some(error.name());
            "void"
        }
        Body::Found(_) => "found",
        Body::Reconfigure(_) => "reconfigure",
        Body::Activate { .. } => "activate",
        Body::Restore(_) => "restore",
        Body::AdvanceZxid => "advance_zxid",
        Body::WidenCounter(path) => {
            view.ops.push(OpView { op: "widen_counter", path: path.clone(), ..OpView::default() });
            "request"
        }
        Body::Abandon { error, .. } => {
            view.error = Some(error.name());
            "abandon"
        }
    };
    view
}

fn op_view(op: &Op) -> OpView {
    let path = op.path().to_owned();
    match op {
        Op::Create { data, acl, flags, kind, inherits_acl, .. } => OpView {
            op: "create",
            path,
            data: Some(Content::new(data.as_deref())),
            flags: Some(*flags),
            ttl_ms: match kind {
                CreateKind::Ttl { ttl_ms, .. } => Some(*ttl_ms),
                CreateKind::Plain | CreateKind::Container => None,
            },
            acl: Some(znode::acl(acl)),
            inherits_acl: *inherits_acl,
            ..OpView::default()
        },
        Op::Delete { version, .. } => {
            OpView { op: "delete", path, version: Some(*version), ..OpView::default() }
        }
        Op::SetData { data, version, .. } => {
            let data = Some(Content::new(data.as_deref()));
            OpView { op: "set_data", path, data, version: Some(*version), ..OpView::default() }
        }
        Op::SetAcl { acl, version, .. } => {
            let acl = Some(znode::acl(acl));
            OpView { op: "set_acl", path, acl, version: Some(*version), ..OpView::default() }
        }
        Op::Check { version, .. } => {
            OpView { op: "check", path, version: Some(*version), ..OpView::default() }
        }
        Op::Collect { .. } => OpView { op: "collect", path, ..OpView::default() },
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} term {}", self.index, self.term)?;
        match &self.kind {
            RecordKind::Empty => write!(f, " empty"),
            RecordKind::Membership => write!(f, " membership"),
            RecordKind::Entry(view) => write!(f, "{view}"),
        }
    }
}

impl fmt::Display for EntryView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, " time {} session {} {}", self.time_ms, self.session, self.body)?;
        if let Some(timeout_ms) = self.timeout_ms {
            write!(f, " timeout {timeout_ms} ms")?;
        }
        if let Some(error) = self.error {
            write!(f, " {error}")?;
        }
        for (index, op_view) in self.ops.iter().enumerate() {
            write!(f, "{} {op_view}", if index == 0 { "" } else { ";" })?;
        }
        Ok(())
    }
}

impl fmt::Display for OpView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.op, self.path.escape_debug())?;
        if let Some(data) = &self.data {
            write!(f, " {data}")?;
        }
        if let Some(flags) = self.flags.filter(|flags| *flags != 0) {
            write!(f, " flags {flags}")?;
        }
        if self.inherits_acl {
            write!(f, " inherits")?;
        }
        if let Some(ttl_ms) = self.ttl_ms {
            write!(f, " ttl {ttl_ms} ms")?;
        }
        if let Some(version) = self.version.filter(|version| *version != -1) {
            write!(f, " version {version}")?;
        }
        if let Some(acl) = &self.acl {
            write!(f, " acl {}", escape::line(&acl.join(",")))?;
        }
        Ok(())
    }
}
