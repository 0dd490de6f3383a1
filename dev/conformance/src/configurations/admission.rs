//! Finds out which clients a running server admits, and on which other ports it listens.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use pinfold_proto::records::CreateRequest;
use pinfold_proto::{Acl, Id, OpCode, Perms};
use pinfold_testkit::certificates::Issued;
use pinfold_testkit::tls;
use pinfold_testkit::wire::{self, Connection, ConnectionError, Session};

use super::instance::Instance;
use super::stores::Stores;

const TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the names of the clients that the server admits, which the README describes.
pub(super) fn admitted_clients(instance: &Instance, stores: &Stores) -> String {
    let plaintext = || Connection::open(instance.address.as_ref()?, TIMEOUT).ok();
    let secure = |identity: Option<&Issued>| {
        let address = instance.secure_address.as_ref()?;
        tls::connect(address, &stores.server_certificate, identity, TIMEOUT).ok()
    };
    let session = |connection: Option<Connection>| {
        let session = Session::over(connection?, &wire::handshake(10_000));
        session.ok().filter(Session::is_granted)
    };

    let path = format!("/private-{}", instance.id);
    let intrudes = |mut session| reads_private_znode(&mut session, &path).unwrap_or(false);
    let clients = [
        ("plaintext", session(plaintext()).is_some()),
        ("intruder", session(plaintext()).is_some_and(intrudes)),
        ("uncertified", session(secure(None)).is_some()),
        ("company", session(secure(Some(&stores.company))).is_some()),
        ("revoked", session(secure(Some(&stores.revoked))).is_some()),
        ("application", session(secure(Some(&stores.application))).is_some()),
    ];
    let admitted = clients.into_iter().filter(|(_, is_admitted)| *is_admitted);
    Vec::from_iter(admitted.map(|(name, _)| name)).join(", ")
}

/// Creates a znode for another user. Returns `true` if the session can read it nevertheless.
fn reads_private_znode(session: &mut Session, path: &str) -> Result<bool, ConnectionError> {
    let acl = vec![Acl { perms: Perms::ALL, id: Id::new("digest", "owner:hash") }];
    session.call(OpCode::Create, &CreateRequest { acl, ..wire::create(path, "", 0) })?;
    Ok(session.call(OpCode::GetData, &wire::read(path))?.err == 0)
}

/// Returns the TCP ports on which the process `pid` listens. This needs Linux.
pub(super) fn listening_ports(pid: u32) -> Result<BTreeSet<u16>> {
    const LISTEN: &str = "0A";
    let files = fs::read_dir(format!("/proc/{pid}/fd")).context("cannot list a server's files")?;
    let targets: BTreeSet<_> = files.flatten().flat_map(|fd| fs::read_link(fd.path())).collect();

    let mut ports = BTreeSet::new();
    // A kernel without IPv6 lacks the second table.
    for table in ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().flat_map(fs::read_to_string) {
        for row in table.lines() {
            let columns = Vec::from_iter(row.split_whitespace());
            if let [_, local, _, LISTEN, _, _, _, _, _, inode, ..] = columns[..]
                && targets.contains(Path::new(&format!("socket:[{inode}]")))
                && let Some((_, port)) = local.split_once(':')
            {
                ports.insert(u16::from_str_radix(port, 16)?);
            }
        }
    }
    Ok(ports)
}
