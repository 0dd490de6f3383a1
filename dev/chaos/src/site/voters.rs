//! Compares the voters that the servers report with the voters that Raft has stored on their disks.

use std::fs;

use anyhow::{Context, Result, ensure};
use pinfold_replication::Membership;
use pinfold_testkit::http;
use serde_json::Value;
use xtask::step;

use super::{Hosts, Site};

/// The default address of the admin server.
const ADMIN_ADDRESS: &str = "127.0.0.1:8080";
/// The offset of the membership in the file `consensus`. It follows the file's header, a format
/// version, the term, the vote and two log indexes.
const MEMBERSHIP_OFFSET: usize = 16 + 1 + 4 * 8;

/// Checks that every running member stores and reports the members of `site` as the voters.
pub(super) fn check(site: &Site) -> Result<()> {
    let (members, running) = (&site.members, site.running());
    for &host in &running {
        let stored = stored_voters(site, host)?;
        ensure!(stored == *members, "server {host} stores the voters {stored:?}, not {members:?}");
    }
    if members.len() == 1 {
        return Ok(());
    }
    let mut leaders = Hosts::new();
    for &host in &running {
        let view = site.cluster.run_on(host, voting_view)?;
        ensure!(view == *members, "server {host} reports the voters {view:?}, not {members:?}");
        let metrics = site.cluster.ask(host, "mntr").context("mntr got no reply")?;
        let expect = |name: &str, expected: usize| {
            let value = metrics.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
            let is_right = value == Some(&expected.to_string());
            ensure!(is_right, "server {host} reports {name} {value:?}, not {expected}");
            Ok(())
        };
        expect("zk_quorum_size", members.len())?;
        if metrics.contains("zk_server_state\tleader") {
            expect("zk_synced_followers", running.len() - 1)?;
            leaders.insert(host);
        }
    }
    ensure!(leaders.len() == 1, "the leaders are {leaders:?}");
    let listed = listed_members(site, &running)?;
    ensure!(listed == *members, "`pinfold members` lists {listed:?}, not {members:?}");
    Ok(())
}

/// Returns the voters in the data directory of `host`. Fails during a membership change.
fn stored_voters(site: &Site, host: usize) -> Result<Hosts> {
    let path = site.cluster.data_dir(host).join("consensus");
    let bytes = fs::read(&path).with_context(|| format!("cannot read {path:?}"))?;
    let membership = bytes.get(MEMBERSHIP_OFFSET..).and_then(Membership::decode);
    let membership = membership.with_context(|| format!("cannot decode {path:?}"))?;
    ensure!(membership.voters_outgoing.is_empty(), "server {host} is changing its voters");
    Ok(membership.voters.iter().map(|id| *id as usize).collect())
}

/// Returns the voters that the admin server on the calling thread's host reports.
fn voting_view() -> Result<Hosts> {
    let reply: Value =
        serde_json::from_slice(&http::get(ADMIN_ADDRESS, "/commands/voting_view")?.body)?;
    let view = reply["current_config"].as_object().with_context(|| format!("got {reply}"))?;
    view.keys().map(|id| Ok(id.parse()?)).collect()
}

fn listed_members(site: &Site, running: &Hosts) -> Result<Hosts> {
    let hosts = site.cluster.hosts(running.iter().copied());
    let output = step::output(&mut site.pinfold(&["members", "--json", "--hosts", &hosts]))?;
    let id = |line: &str| {
        let id = serde_json::from_str::<Value>(line)?["id"].as_u64();
        Ok(id.with_context(|| format!("`pinfold members` printed {line}"))? as usize)
    };
    output.lines().map(id).collect()
}
