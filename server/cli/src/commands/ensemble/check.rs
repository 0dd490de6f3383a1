//! `pinfold members --check`, which finds out whether one more voter can be stopped.
//!
//! A server whose disk hangs looks healthy until it has something to write. A voter therefore only
//! counts once it has applied the write that opened this command's session. This needs nothing but
//! `srvr`, so it also works with Apache ZooKeeper.

use std::time::{Duration, Instant};

use futures::future::join_all;

use super::servers::{ServerList, Status};
use crate::commands::Failure;

/// How long the voters get to catch up.
const PATIENCE: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns an error that names the unhealthy voters unless a majority would survive the loss of any
/// one voter.
pub(super) async fn check(list: &mut ServerList) -> Result<(), Failure> {
    let deadline = Instant::now() + PATIENCE;
    let mut target = None;
    loop {
        let statuses = join_all(list.servers.iter().map(|server| server.status())).await;
        target = target.or_else(|| statuses.iter().flatten().map(|status| status.zxid).max());
        let voters = list.servers.iter().zip(statuses).filter(|(server, _)| server.is_voter());
        let voters: Vec<_> = voters.map(|(server, status)| (server.name(), status)).collect();
        match judge(&voters, target.unwrap_or_default()) {
            Ok(()) => return Ok(()),
            Err(reason) if voters.len() < 3 || Instant::now() >= deadline => {
                return Err(Failure::System(format!("no voter can be stopped safely: {reason}")));
            }
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
        list.locate().await;
    }
}

/// Decides on the voters' names and statuses. A healthy voter has applied the zxid `target`.
fn judge(voters: &[(String, Option<Status>)], target: u64) -> Result<(), String> {
    if voters.len() < 3 {
        return Err("only an ensemble of three or more voters survives the loss of one".to_owned());
    }
    let describe = |(name, status): &(String, Option<Status>)| {
        let problem = match status {
            None => "is unreachable or not serving".to_owned(),
            Some(Status { mode, .. }) if !["leader", "follower"].contains(&mode.as_str()) => {
                format!("is in the mode {mode}")
            }
            Some(status) if status.zxid < target => "lacks the latest writes".to_owned(),
            Some(_) => return None,
        };
        Some(format!("server.{name} {problem}"))
    };
    let problems: Vec<String> = voters.iter().filter_map(describe).collect();
    let total = voters.len();
    let healthy = voters.len() - problems.len();
    let majority = total / 2 + 1;
    if healthy <= majority {
        return Err(format!(
            "{healthy} of {total} voters are in sync, and writes need {majority}; {}",
            problems.join("; ")
        ));
    }
    let statuses = voters.iter().filter_map(|(_, status)| status.as_ref());
    match statuses.filter(|status| status.mode == "leader").count() {
        1 => Ok(()),
        count => Err(format!("{count} servers report that they are the leader")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a leader (`L`), followers (`f`), followers that are behind (`b`), read-only servers
    /// (`r`) and servers that do not respond (`-`).
    fn is_safe(voters: &str) -> bool {
        let status = |letter| {
            let (mode, zxid) = match letter {
                'L' => ("leader", 9),
                'f' => ("follower", 9),
                'b' => ("follower", 8),
                'r' => ("read-only", 9),
                _ => return None,
            };
            Some(Status { mode: mode.to_owned(), zxid })
        };
        let voters: Vec<_> =
            voters.chars().map(|voter| (voter.to_string(), status(voter))).collect();
        judge(&voters, 9).is_ok()
    }

    #[test]
    fn check_needs_one_leader_and_one_healthy_voter_more_than_a_majority() {
        for voters in ["Lff", "Lfff", "Lfff-", "Lfffb"] {
            assert!(is_safe(voters), "{voters}");
        }
        for voters in ["", "L", "Lf", "Lf-", "Lfb", "Lfr", "Lff-", "Lffb-", "fff", "LLf"] {
            assert!(!is_safe(voters), "{voters}");
        }
    }
}
