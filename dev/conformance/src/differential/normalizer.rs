//! Formats replies and events as text that is identical on any two compatible servers.

use std::collections::HashMap;

use pinfold_proto::records::{
    Create2Response, CreateResponse, ErrorResponse, GetAclResponse, GetAllChildrenNumberResponse,
    GetChildren2Response, GetChildrenResponse, GetDataResponse, GetEphemeralsResponse,
    StatResponse, SyncRequest, WhoAmIResponse,
};
use pinfold_proto::{Acl, ErrorCode, MultiOpResult, MultiResponse, OpCode, Stat, WatcherEvent};
use pinfold_testkit::wire::Reply;

use super::program::Placeholders;

/// Removes the details that legitimately differ between servers.
///
/// The program's root znode becomes `~`, zxids become offsets from the start of the program, and
/// sessions are named after their clients. A timestamp is reduced to whether it is set.
pub(crate) struct Normalizer<'a> {
    pub(crate) placeholders: &'a Placeholders,
    /// Maps each session ID to its name.
    pub(crate) sessions: &'a HashMap<i64, String>,
}

impl Normalizer<'_> {
    pub(crate) fn reply(&self, op: i32, reply: &Reply) -> String {
        let zxid =
            if op == OpCode::Auth.code() { reply.zxid.to_string() } else { self.zxid(reply.zxid) };
        let code = match ErrorCode::from_i32(reply.err) {
            Some(code) => code.name().to_owned(),
            None => format!("error {}", reply.err),
        };
        let body = if reply.body.is_empty() {
            String::new()
        } else {
            self.body(op, reply).unwrap_or_else(|| format!("{:02x?}", &reply.body[..]))
        };
        format!("{code} at {zxid} {body}").trim_end().to_owned()
    }

    pub(crate) fn event(&self, zxid: i64, event: &WatcherEvent) -> String {
        let WatcherEvent { kind, state, path } = event;
        format!("event {kind} state {state} {} at {}", self.path(path), self.zxid(zxid))
    }

    fn body(&self, op: i32, reply: &Reply) -> Option<String> {
        if reply.err != 0 {
            return None;
        }
        Some(match OpCode::from_i32(op)? {
            OpCode::Create => self.path(&reply.record::<CreateResponse>().ok()?.path),
            OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
                self.created(&reply.record().ok()?)
            }
            OpCode::Exists | OpCode::SetData | OpCode::SetAcl => {
                self.stat(&reply.record::<StatResponse>().ok()?.stat)
            }
            OpCode::GetData => self.data(&reply.record().ok()?),
            OpCode::GetChildren => {
                sorted(reply.record::<GetChildrenResponse>().ok()?.children).join(" ")
            }
            OpCode::GetChildren2 => {
                let GetChildren2Response { children, stat } = reply.record().ok()?;
                format!("{} {}", sorted(children).join(" "), self.stat(&stat))
            }
            OpCode::GetAcl => {
                let GetAclResponse { acl, stat } = reply.record().ok()?;
                format!("{} {}", format_acl(&acl), self.stat(&stat))
            }
            OpCode::Sync => self.path(&reply.record::<SyncRequest>().ok()?.path),
            OpCode::GetEphemerals => {
                let paths = reply.record::<GetEphemeralsResponse>().ok()?.ephemerals;
                sorted(paths.iter().map(|path| self.path(path)).collect()).join(" ")
            }
            OpCode::GetAllChildrenNumber => {
                reply.record::<GetAllChildrenNumberResponse>().ok()?.total_number.to_string()
            }
            OpCode::WhoAmI => {
                let identities = reply.record::<WhoAmIResponse>().ok()?.client_info;
                let name = |info: &pinfold_proto::records::ClientInfo| {
                    format!("{}:{}", info.scheme, info.user)
                };
                // The order of identities is unspecified.
                sorted(identities.iter().map(name).collect()).join(" ")
            }
            OpCode::AddWatch => format!("err {}", reply.record::<ErrorResponse>().ok()?.err),
            OpCode::Multi | OpCode::MultiRead => {
                let results = MultiResponse::decode(&reply.body).ok()?.results;
                let parts: Vec<String> = results.iter().map(|part| self.part(part)).collect();
                format!("{{ {} }}", parts.join("; "))
            }
            _ => return None,
        })
    }

    fn part(&self, part: &MultiOpResult) -> String {
        match part {
            MultiOpResult::Create(created) => format!("create {}", self.path(&created.path)),
            MultiOpResult::Create2(created) => format!("create2 {}", self.created(created)),
            MultiOpResult::CreateContainer(created) => {
                format!("container {}", self.created(created))
            }
            MultiOpResult::CreateTtl(created) => format!("ttl {}", self.created(created)),
            MultiOpResult::Delete => "delete".to_owned(),
            MultiOpResult::SetData(set) => format!("set {}", self.stat(&set.stat)),
            MultiOpResult::Check => "check".to_owned(),
            MultiOpResult::GetData(response) => format!("get {}", self.data(response)),
            MultiOpResult::GetChildren(response) => {
                format!("children {}", sorted(response.children.clone()).join(" "))
            }
            MultiOpResult::Error(code) => format!("error {code}"),
        }
    }

    fn created(&self, created: &Create2Response) -> String {
        format!("{} {}", self.path(&created.path), self.stat(&created.stat))
    }

    fn data(&self, response: &GetDataResponse) -> String {
        let data = match &response.data {
            None => "null".to_owned(),
            Some(data) => format!("{:?}", self.path(&String::from_utf8_lossy(data))),
        };
        format!("{data} {}", self.stat(&response.stat))
    }

    fn stat(&self, stat: &Stat) -> String {
        let owner = match stat.ephemeral_owner {
            0 => "none".to_owned(),
            id => self.sessions.get(&id).cloned().unwrap_or_else(|| format!("{id:#x}")),
        };
        let time = |ms: i64| if ms == 0 { "unset" } else { "set" };
        format!(
            "[c {} {} m {} {} p {} version {} cversion {} aversion {} owner {owner} length {} \
             children {}]",
            self.zxid(stat.czxid),
            time(stat.ctime),
            self.zxid(stat.mzxid),
            time(stat.mtime),
            self.zxid(stat.pzxid),
            stat.version,
            stat.cversion,
            stat.aversion,
            stat.data_length,
            stat.num_children
        )
    }

    fn zxid(&self, zxid: i64) -> String {
        match zxid {
            ..=0 => zxid.to_string(),
            _ if zxid < self.placeholders.zxid => "old".to_owned(),
            _ => format!("+{}", zxid - self.placeholders.zxid),
        }
    }

    pub(crate) fn path(&self, path: &str) -> String {
        path.replacen(&self.placeholders.root, "~", 1)
    }
}

fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names
}

fn format_acl(acl: &[Acl]) -> String {
    let entry = |acl: &Acl| format!("{}:{}:{}", acl.perms, acl.id.scheme, acl.id.id);
    acl.iter().map(entry).collect::<Vec<_>>().join(",")
}
