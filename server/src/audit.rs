//! The audit log, which records the user who made each change. The log uses ZooKeeper's format.
//!
//! Each line consists of tab-separated `name=value` pairs. Control characters in values are escaped
//! so that a client cannot forge fields or lines.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use pinfold_proto::{Acl, Id, OpCode, Perms};
use pinfold_state::{Applied, Body, Entry, Op, OpOutcome, Outcome, TreeEventKind};
use pinfold_system::internal::lock;

use crate::config::Audit;
use crate::environment::{Environment, date};
use crate::error::ServerError;
use crate::message::Submission;
use crate::security::authentication::user_name;

/// Writes audit lines to a dedicated file or to the server log.
#[derive(Debug)]
pub(crate) struct AuditLog {
    file: Option<Mutex<LogFile>>,
    environment: Environment,
    /// The OS user that runs the server. Operations that the server initiates are attributed to
    /// this user.
    process_user: String,
    has_started: AtomicBool,
}

/// The record of a single change, whether it succeeded or failed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct AuditLine {
    text: String,
    has_failed: bool,
}

impl AuditLog {
    /// Opens the audit log. Returns `None` if auditing is disabled.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the audit file cannot be opened for writing.
    pub(crate) fn open(
        settings: &Audit,
        environment: &Environment,
    ) -> Result<Option<AuditLog>, ServerError> {
        if !settings.enabled {
            return Ok(None);
        }
        let file = settings.file.clone().map(|path| {
            let mut file = LogFile { path, open: None };
            file.write(b"").map(|()| Mutex::new(file)).map_err(|error| ServerError::Setting {
                place: "settings".to_owned(),
                key: "pinfold.auditFile".to_owned(),
                value: settings.file.iter().map(|path| path.display().to_string()).collect(),
                reason: error.to_string(),
            })
        });
        Ok(Some(AuditLog {
            file: file.transpose()?,
            environment: environment.clone(),
            process_user: pinfold_system::user_name(),
            has_started: AtomicBool::new(false),
        }))
    }

    /// Records that the server has started.
    pub(crate) fn log_start(&self) {
        self.has_started.store(true, Relaxed);
        self.write(&[self.server_line("serverStart", "success")]);
    }

    fn server_line(&self, operation: &str, result: &str) -> AuditLine {
        let mut fields = Fields::default();
        fields.add("user", &self.process_user);
        fields.add("operation", operation);
        fields.end(result)
    }

    /// Returns a line for each ephemeral znode that was deleted because its session ended.
    pub(crate) fn session_lines(&self, entry: &Entry, applied: &Applied) -> Vec<AuditLine> {
        if applied.outcome != Outcome::SessionClosed {
            return Vec::new();
        }
        let deleted = applied.events.iter().filter(|event| event.kind == TreeEventKind::Deleted);
        let line = |path: &str| {
            let mut fields = Fields::default();
            fields.add("session", &format!("{:#x}", entry.session_id));
            fields.add("user", &self.process_user);
            fields.add("operation", "ephemeralZNodeDeletionOnSessionCloseOrExpire");
            fields.add("znode", path);
            fields.end("success")
        };
        deleted.map(|event| line(&event.path)).collect()
    }

    /// Writes the lines to the audit log. If the write fails, we only report the failure in the
    /// server log. The audited changes have already been applied at this point.
    pub(crate) fn write(&self, lines: &[AuditLine]) {
        let Some(file) = &self.file else {
            for AuditLine { text, has_failed } in lines {
                if *has_failed {
                    tracing::error!(target: "audit.Slf4jAuditLogger", "{text}");
                } else {
                    tracing::info!(target: "audit.Slf4jAuditLogger", "{text}");
                }
            }
            return;
        };
        if lines.is_empty() {
            return;
        }
        let now = date::format_millis(self.environment.wall_ms());
        let line = |line: &AuditLine| {
            let level = if line.has_failed { "ERROR" } else { "INFO" };
            format!("{now} {level} audit.Slf4jAuditLogger: {}\n", line.text)
        };
        let text: String = lines.iter().map(line).collect();
        if let Err(error) = lock(file).write(text.as_bytes()) {
            tracing::error!(%error, "cannot write the audit log; lost lines:\n{text}");
        }
    }
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        let stopped = if self.has_started.load(Relaxed) {
            self.server_line("serverStop", "invoked")
        } else {
            self.server_line("serverStart", "failure")
        };
        self.write(&[stopped]);
    }
}

/// A log file that supports rotation. If the file is moved away, the next write creates a new one.
#[derive(Debug)]
struct LogFile {
    path: PathBuf,
    /// The open file and its inode number.
    open: Option<(File, u64)>,
}

impl LogFile {
    fn write(&mut self, text: &[u8]) -> io::Result<()> {
        let current_inode = std::fs::metadata(&self.path).ok().map(|found| found.ino());
        if self.open.as_ref().is_none_or(|(_, open_inode)| Some(*open_inode) != current_inode) {
            // The lines name users and znodes. A log shipper reads them through the group.
            let file = OpenOptions::new().append(true).create(true).mode(0o660).open(&self.path)?;
            let inode = file.metadata()?.ino();
            self.open = Some((file, inode));
        }
        self.open.as_mut().map_or(Ok(()), |(file, _)| file.write_all(text))
    }
}

/// Returns the audit lines for a client request. Requests that do not modify anything have none.
pub(crate) fn request_lines(
    submission: &Submission,
    entry: &Entry,
    outcome: &Outcome,
) -> Vec<AuditLine> {
    let connection = &submission.connection;
    let fields = || client_fields(connection.session_id(), &submission.auth, connection.peer.ip());
    match (&entry.body, outcome) {
        (Body::Request(op), Outcome::Done(done)) => {
            write_line(fields(), op, Some(done)).into_iter().collect()
        }
        (Body::Request(op), _) => write_line(fields(), op, None).into_iter().collect(),
        (Body::Multi(ops), Outcome::Multi(done)) => multi_lines(fields, ops, Some(done)),
        _ => {
            let Some(operation) = submission.operation.and_then(operation) else {
                return Vec::new();
            };
            let mut fields = fields();
            fields.add("operation", operation);
            let has_changed = matches!(outcome, Outcome::Done(OpOutcome::Configured { .. }));
            if has_changed {
                fields.add("znode", "/zookeeper/config");
            }
            vec![fields.end(if has_changed { "success" } else { "failure" })]
        }
    }
}

/// Returns the audit lines for a write that an operator made or attempted through the admin server.
pub(crate) fn operator_lines(address: IpAddr, entry: &Entry, outcome: &Outcome) -> Vec<AuditLine> {
    let Body::Multi(ops) = &entry.body else { return Vec::new() };
    let done = match outcome {
        Outcome::Multi(done) => Some(&done[..]),
        _ => None,
    };
    multi_lines(|| client_fields(entry.session_id, &entry.auth, address), ops, done)
}

/// Builds the session, user and address fields. Every audit line about a client starts with these
/// fields.
fn client_fields(session: i64, auth: &[Id], address: IpAddr) -> Fields {
    let users = auth.iter().map(user_name).filter(|name| !name.trim().is_empty());
    let users: Vec<String> = users.collect();
    let mut fields = Fields::default();
    fields.add("session", &format!("{session:#x}"));
    if !users.is_empty() {
        fields.add("user", &users.join(","));
    }
    fields.add("ip", &address.to_canonical().to_string());
    fields
}

/// Returns a line for each write in a multi. `done` is `None` if the multi failed.
fn multi_lines(
    fields: impl Fn() -> Fields,
    ops: &[Op],
    done: Option<&[OpOutcome]>,
) -> Vec<AuditLine> {
    let numbered = ops.iter().enumerate();
    numbered
        .filter_map(|(at, op)| write_line(fields(), op, done.and_then(|done| done.get(at))))
        .collect()
}

/// Returns the line for a single write. `done` is `None` if the write failed.
fn write_line(mut fields: Fields, op: &Op, done: Option<&OpOutcome>) -> Option<AuditLine> {
    let (operation, path) = match op {
        Op::Create { path, .. } => ("create", path),
        Op::Delete { path, .. } => ("delete", path),
        Op::SetData { path, .. } => ("setData", path),
        Op::SetAcl { path, .. } => ("setAcl", path),
        Op::Check { .. } | Op::Collect { .. } => return None,
    };
    fields.add("operation", operation);
    match done {
        Some(OpOutcome::Created { path, .. }) => fields.add("znode", path),
        _ => fields.add("znode", path),
    }
    match op {
        Op::Create { flags, .. } => {
            if let Some(kind) =
                usize::try_from(*flags).ok().and_then(|flags| ZNODE_TYPES.get(flags))
            {
                fields.add("znode_type", kind);
            }
        }
        Op::SetAcl { acl, .. } => fields.add("acl", &format_acl(acl)),
        _ => {}
    }
    Some(fields.end(if done.is_some() { "success" } else { "failure" }))
}

/// The names of the znode types, indexed by the flags of the create request.
const ZNODE_TYPES: [&str; 7] = [
    "persistent",
    "ephemeral",
    "persistent_sequential",
    "ephemeral_sequential",
    "container",
    "persistent_with_ttl",
    "persistent_sequential_with_ttl",
];

/// Returns the name of an operation in the audit log. This function covers the requests that are
/// logged without further details.
fn operation(code: OpCode) -> Option<&'static str> {
    Some(match code {
        OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => "create",
        OpCode::Delete => "delete",
        OpCode::SetData => "setData",
        OpCode::SetAcl => "setAcl",
        OpCode::Multi => "multiOperation",
        OpCode::Reconfig => "reconfig",
        _ => return None,
    })
}

/// Formats an ACL in zkCli syntax, with password hashes masked.
fn format_acl(list: &[Acl]) -> String {
    let letters = [
        (Perms::CREATE, 'c'),
        (Perms::DELETE, 'd'),
        (Perms::READ, 'r'),
        (Perms::WRITE, 'w'),
        (Perms::ADMIN, 'a'),
    ];
    let entry = |acl: &Acl| {
        let Id { scheme, id } = &acl.id;
        let id = match scheme.as_str() {
            "digest" => format!("{}:x", id.split(':').next().unwrap_or_default()),
            _ => id.clone(),
        };
        let granted = letters.iter().filter(|(bit, _)| acl.perms & bit != 0);
        let granted: String = granted.map(|(_, ch)| ch).collect();
        format!("{scheme}:{id}:{granted}")
    };
    list.iter().map(entry).collect::<Vec<_>>().join(",")
}

/// A builder for the `name=value` pairs of an audit line.
#[derive(Default)]
struct Fields(String);

impl Fields {
    fn add(&mut self, name: &str, value: &str) {
        if !self.0.is_empty() {
            self.0.push('\t');
        }
        self.0.push_str(name);
        self.0.push('=');
        for ch in value.chars() {
            if ch.is_control() || is_unsafe_to_display(ch) || ch == '\\' {
                self.0.extend(ch.escape_default());
            } else {
                self.0.push(ch);
            }
        }
    }

    fn end(mut self, result: &str) -> AuditLine {
        self.add("result", result);
        AuditLine { text: self.0, has_failed: result == "failure" }
    }
}

/// Returns `true` for Unicode characters that some viewers treat as a line break or as a change of
/// text direction.
fn is_unsafe_to_display(ch: char) -> bool {
    matches!(ch, '\u{200e}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::{Acl, Fields, LogFile, format_acl};

    #[test]
    fn control_characters_in_values_are_escaped() {
        let mut fields = Fields::default();
        fields.add("user", "eve\nuser=root\toperation=delete\u{2028}\u{1b}[2K\\n");
        fields.add("znode", "/größe");
        let text = fields.end("failure").text;
        let forged = r"user=eve\nuser=root\toperation=delete\u{2028}\u{1b}[2K\\n";
        let expected = format!("{forged}\tznode=/größe\tresult=failure");
        assert_eq!(text, expected);
    }

    #[test]
    fn password_hashes_are_masked_in_acls() {
        let list = [Acl::new(31, "world", "anyone"), Acl::new(5, "digest", "bob:hash=")];
        assert_eq!(format_acl(&list), "world:anyone:cdrwa,digest:bob:x:cr");
    }

    #[test]
    fn rotated_file_is_recreated_on_the_next_write() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit");
        let moved = dir.path().join("moved");
        let mut file = LogFile { path: path.clone(), open: None };
        file.write(b"1").unwrap();
        file.write(b"2").unwrap();
        std::fs::rename(&path, &moved).unwrap();
        file.write(b"3").unwrap();
        assert_eq!(std::fs::read(&moved).unwrap(), b"12");
        assert_eq!(std::fs::read(&path).unwrap(), b"3");
    }
}
