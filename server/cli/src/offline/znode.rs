//! Printable views of znodes, their data and their ACLs.

use std::fmt;

use pinfold_proto::{Acl, Perms};
use pinfold_state::{Node, Owner};
use serde::Serialize;

use crate::output::escape;

/// The maximum number of data characters in text output. JSON output has the complete data.
const MAX_DATA_CHARS: usize = 64;

/// The data of a znode, as text if it is valid UTF-8 and in hexadecimal otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Content {
    /// The data as text, or `None` if the data is null or not valid UTF-8.
    data: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data_hex: Option<String>,
    data_bytes: usize,
}

impl Content {
    pub(crate) fn new(data: Option<&[u8]>) -> Content {
        let data_bytes = data.map_or(0, <[u8]>::len);
        let (text, data_hex) = match data.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
            None => (None, None),
            Some((_, Ok(text))) => (Some(text.to_owned()), None),
            Some((bytes, Err(_))) => (None, Some(escape::hex(bytes))),
        };
        Content { data: text, data_hex, data_bytes }
    }
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (quote, text) = match (&self.data, &self.data_hex) {
            (Some(text), _) => ("\"", text),
            (None, Some(hex)) => ("'", hex),
            (None, None) => return write!(f, "null"),
        };
        let prefix: String = text.chars().take(MAX_DATA_CHARS).collect();
        let more = if prefix.len() < text.len() { "..." } else { "" };
        write!(f, "{} bytes {quote}{}{quote}{more}", self.data_bytes, prefix.escape_debug())
    }
}

/// Formats each ACL entry as `scheme:id:perms`.
pub(crate) fn acl(list: &[Acl]) -> Vec<String> {
    let letters = [
        (Perms::CREATE, 'c'),
        (Perms::DELETE, 'd'),
        (Perms::READ, 'r'),
        (Perms::WRITE, 'w'),
        (Perms::ADMIN, 'a'),
    ];
    let perms = |acl: &Acl| -> String {
        letters.iter().filter(|(bit, _)| acl.perms & bit != 0).map(|(_, letter)| letter).collect()
    };
    list.iter().map(|acl| format!("{}:{}:{}", acl.id.scheme, acl.id.id, perms(acl))).collect()
}

/// The printable fields of a znode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Znode {
    pub(crate) path: String,
    #[serde(flatten)]
    data: Content,
    acl: Vec<String>,
    czxid: i64,
    mzxid: i64,
    pzxid: i64,
    ctime_ms: i64,
    mtime_ms: i64,
    version: i32,
    creations: i32,
    aversion: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
}

impl Znode {
    pub(crate) fn new(path: &str, node: &Node) -> Znode {
        let owner = match node.owner() {
            Owner::None => None,
            Owner::Session(id) => Some(format!("session {id:#x}")),
            Owner::Container => Some("container".to_owned()),
            Owner::Ttl(ms) => Some(format!("ttl {ms} ms")),
        };
        Znode {
            path: path.to_owned(),
            data: Content::new(node.data.as_deref()),
            acl: acl(&node.acl),
            czxid: node.czxid,
            mzxid: node.mzxid,
            pzxid: node.pzxid,
            ctime_ms: node.ctime_ms,
            mtime_ms: node.mtime_ms,
            version: node.version,
            creations: node.creations_shown(),
            aversion: node.aversion,
            owner,
        }
    }

    /// Compares this znode with `other`. Returns one description for each field that differs,
    /// showing both values.
    pub(crate) fn differences(&self, other: &Znode) -> Vec<String> {
        let mut found = Vec::new();
        if self.data != other.data {
            // The text output only shows the start of long data. Two values can therefore differ
            // even though they print the same.
            if self.data.to_string() == other.data.to_string() {
                found.push("data, after the printed prefix".to_owned());
            } else {
                found.push(format!("data {} / {}", self.data, other.data));
            }
        }
        if self.acl != other.acl {
            let acl = |node: &Znode| escape::line(&node.acl.join(","));
            found.push(format!("acl {} / {}", acl(self), acl(other)));
        }

        let mut compare = |name: &str, left: String, right: String| {
            if left != right {
                found.push(format!("{name} {left} / {right}"));
            }
        };
        let owner = |node: &Znode| node.owner.clone().unwrap_or_else(|| "none".to_owned());
        compare("owner", owner(self), owner(other));
        for (name, left, right) in [
            ("czxid", self.czxid, other.czxid),
            ("mzxid", self.mzxid, other.mzxid),
            ("pzxid", self.pzxid, other.pzxid),
        ] {
            compare(name, format!("{left:#x}"), format!("{right:#x}"));
        }
        for (name, left, right) in [
            ("ctime_ms", self.ctime_ms, other.ctime_ms),
            ("mtime_ms", self.mtime_ms, other.mtime_ms),
            ("version", self.version.into(), other.version.into()),
            ("creations", self.creations.into(), other.creations.into()),
            ("aversion", self.aversion.into(), other.aversion.into()),
        ] {
            compare(name, left.to_string(), right.to_string());
        }
        found
    }
}

impl fmt::Display for Znode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Znode { path, data, version, czxid, mzxid, pzxid, .. } = self;
        write!(f, "{} {data} version {version}", path.escape_debug())?;
        write!(f, " czxid {czxid:#x} mzxid {mzxid:#x} pzxid {pzxid:#x}")?;
        if let Some(owner) = &self.owner {
            write!(f, " owner {owner}")?;
        }
        write!(f, " acl {}", escape::line(&self.acl.join(",")))
    }
}
