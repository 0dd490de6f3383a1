//! Membership changes that are driven by the servers' configuration files.
//!
//! When `reconfigEnabled` is `false`, which is the default, the `server.N` lines define the
//! membership. Operators change it by editing the files and restarting the servers one at a time.
//! A single voter also grows into its configured ensemble this way, whatever that setting is, and
//! an ensemble whose files name none of its recorded addresses takes the new ones from them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pinfold_proto::{Configuration, Id, Member};
use pinfold_replication::{Consensus, NodeId};
use pinfold_state::{Body, Entry, Reconfiguration};
use pinfold_system::internal::lock;
use tokio::time::Instant;

use crate::config::Config;
use crate::error::ServerError;
use crate::pipeline::Pipeline;
use crate::pipeline::formation::RecordedMembers;

/// The interval at which the member lists in the servers' configuration files are compared with the
/// actual membership.
pub(super) const REVIEW_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of the leader's internal session for a membership change. The session is closed
/// right after the change, so the value rarely matters.
const SESSION_MS: i32 = 10_000;

/// Tracks a mismatch between this server's configured members and the actual membership.
#[derive(Debug, Default)]
pub(super) struct Mismatch {
    since: Option<Instant>,
    /// The description of the mismatch that was logged most recently.
    logged: String,
}

impl Pipeline {
    /// Starts a membership change if enough servers are running with the same new member list.
    ///
    /// A majority of the current voters must have the new list, and so must a majority of the new
    /// voters. This rule prevents two separate majorities from forming while operators are editing
    /// the configuration files.
    pub(super) fn follow_configured_lists(
        &mut self,
        recorded: &RecordedMembers,
    ) -> Result<(), ServerError> {
        let is_dynamic = self.shared.config.reconfig_enabled && recorded.founder.is_none();
        if is_dynamic && !self.is_relocated(&recorded.current) {
            return Ok(());
        }

        let own = self.shared.config.ensemble.configuration();
        let mut current = recorded.current.clone();
        if recorded.is_stale {
            // This server is the only real member, so only its list can approve the change.
            let line = own.members.get(&self.consensus.id()).cloned();
            let voter = line.map(|line| (line.id, Member { is_observer: false, ..line }));
            current.members = voter.into_iter().collect();
        }

        let mut lists: BTreeMap<_, _> = {
            let reachable = lock(&self.shared.reachable);
            let others = self.members.lists();
            let present = others.filter(|(id, _)| reachable.contains(id));
            present.chain([(self.consensus.id(), &own)]).collect()
        };
        // After a `reconfig`, the list that a server has started with may be merely out of date.
        lists.retain(|_, list| !is_dynamic || is_move(&current, list));
        let stays_alone = recorded.is_stale && own.members == current.members;
        let next = agreed_membership(&current, &lists).or_else(|| stays_alone.then(|| own.clone()));
        let Some(next) = next else { return Ok(()) };

        // Submit the change as a normal `reconfig` from a super user.
        let mut password = [0; 16];
        self.shared.environment.fill(&mut password)?;
        let id = self.new_session_id();
        let time_ms = self.time_ms();
        let request = Reconfiguration {
            members: Some(next.to_string()),
            version: current.version,
            ..Reconfiguration::default()
        };

        tracing::info!("a majority has a new member list; changing membership to:\n{next}");
        let super_user = Id { scheme: "super".to_owned(), id: String::new() };
        let entry = |body| Entry::internal(time_ms, id, body);
        let change = Entry { auth: vec![super_user].into(), ..entry(Body::Reconfigure(request)) };
        self.proposals.push(&entry(Body::CreateSession { password, timeout_ms: SESSION_MS }));
        self.proposals.push(&change);
        self.proposals.push(&entry(Body::CloseSession));
        Ok(())
    }

    /// Logs a warning if this server's configured members have differed from the actual membership
    /// for longer than `initLimit`.
    pub(super) fn warn_on_mismatch(&mut self, current: &Configuration, now: Instant) {
        let config = &self.shared.config;
        let is_forming = current.members.is_empty() || self.formation.is_waiting();
        let ignores_lists = config.reconfig_enabled && !self.is_relocated(current);
        let text = if ignores_lists || is_forming {
            String::new()
        } else {
            describe_mismatch(config, current)
        };
        let known = &mut self.members.mismatch;
        if text.is_empty() {
            *known = Mismatch::default();
        } else if now - *known.since.get_or_insert(now) >= config.init_timeout()
            && text != known.logged
        {
            tracing::warn!(
                "{text}; the membership only changes when a majority of the servers run with the \
                 same list, so edit every server's configuration and restart them one at a time"
            );
            known.logged = text;
        }
    }
}

/// Describes how the configured members differ from `current`. Returns an empty string if they have
/// the same servers and roles.
fn describe_mismatch(config: &Config, current: &Configuration) -> String {
    let configured = config.ensemble.configuration().members;
    let role = |member: &Member| if member.is_observer { "an observer" } else { "a participant" };
    let mut texts = Vec::new();
    for (id, member) in &configured {
        let place = config.ensemble.place(*id);
        match current.members.get(id) {
            None => texts.push(format!("{place}: server.{id} is not a member of the ensemble")),
            Some(known) if known.is_observer != member.is_observer => {
                texts.push(format!("{place}: server.{id} is {} of the ensemble", role(known)));
            }
            Some(_) => {}
        }
    }
    for id in current.members.keys().filter(|id| !configured.contains_key(id)) {
        texts.push(format!(
            "server.{id} is a member of the ensemble but is not in the configuration"
        ));
    }
    texts.join("; ")
}

/// Returns `true` if two lists have the same peer address for any server. Wildcards do not count.
pub(super) fn shares_address(one: &Configuration, other: &Configuration) -> bool {
    let addresses = |member: &Member| {
        let places = member.places().into_iter().filter(|place| !place.is_wildcard());
        places.map(|place| place.peer_address().to_ascii_lowercase()).collect::<BTreeSet<_>>()
    };
    let mut pairs =
        one.members.iter().filter_map(|(id, member)| Some((member, other.members.get(id)?)));
    pairs.any(|(one, other)| !addresses(one).is_disjoint(&addresses(other)))
}

/// Returns `true` if `list` has the members of `current` in the same roles, all at new addresses.
fn is_move(current: &Configuration, list: &Configuration) -> bool {
    has_same_roles(list, current) && !shares_address(list, current)
}

/// Returns `true` if both lists have the same voters and the same observers.
fn has_same_roles(one: &Configuration, other: &Configuration) -> bool {
    let role = |member: &Member| (member.id, member.is_observer);
    one.members.values().map(role).eq(other.members.values().map(role))
}

/// Returns the new membership that the servers' configuration files agree on. Agreement requires a
/// majority of the current voters and a majority of the new voters.
///
/// Returns `None` if there is no agreement or if the membership would not change.
fn agreed_membership(
    current: &Configuration,
    lists: &BTreeMap<NodeId, &Configuration>,
) -> Option<Configuration> {
    lists.values().find_map(|list| {
        let mut agreeing = lists.clone();
        agreeing.retain(|_, other| has_same_roles(other, list));
        let has_majority_of = |all: &Configuration| {
            let voters: Vec<NodeId> = all.voters().collect();
            voters.iter().filter(|id| agreeing.contains_key(id)).count() * 2 > voters.len()
        };
        if !has_majority_of(current) || !has_majority_of(list) {
            return None;
        }
        // If all servers have moved, no old line may remain: it could name a copy's original.
        let stays = agreeing.values().any(|other| shares_address(other, current));
        let known = if stays { current } else { &Configuration::default() };
        let members = list.members.keys().map(|id| (*id, choose_line(*id, known, &agreeing, list)));
        let next = Configuration { members: members.collect(), version: 0 };
        (next.members != current.members).then_some(next)
    })
}

/// Chooses the `server.N` line for a member. If a majority of the other servers have configured the
/// same line, that line is used. Otherwise the member keeps its current line.
fn choose_line(
    id: NodeId,
    current: &Configuration,
    lists: &BTreeMap<NodeId, &Configuration>,
    list: &Configuration,
) -> Member {
    // Ignore the `server.N` line that the member has for itself. That line contains a listen
    // address, which other servers may be unable to use.
    let others_lists = lists.iter().filter(|(of, _)| **of != id);
    let lines: Vec<&Member> = others_lists.filter_map(|(_, list)| list.members.get(&id)).collect();
    // Count the majority among all other members, including disconnected ones. If we only counted
    // connected members, the chosen line could change with every restart.
    let others = list.members.len() - 1;
    let is_majority =
        |line: &&&Member| lines.iter().filter(|other| other == line).count() * 2 > others;
    let configured = &list.members[&id];
    let known =
        current.members.get(&id).filter(|known| known.is_observer == configured.is_observer);
    let majority = lines.iter().find(is_majority).copied();
    majority.or(known).or(lines.first().copied()).unwrap_or(configured).clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(lines: &[&str]) -> Configuration {
        Configuration::parse(&lines.join("\n")).unwrap()
    }

    fn next(current: &Configuration, lists: &[(NodeId, &Configuration)]) -> Option<Vec<NodeId>> {
        let next = agreed_membership(current, &lists.iter().copied().collect())?;
        Some(next.members.keys().copied().collect())
    }

    const LINES: [&str; 5] =
        ["server.1=a:1:1", "server.2=b:1:1", "server.3=c:1:1", "server.4=d:1:1", "server.5=e:1:1"];

    #[test]
    fn membership_changes_when_old_and_new_majorities_agree() {
        let three = list(&LINES[..3]);
        let five = list(&LINES);
        assert_eq!(next(&three, &[(1, &three), (2, &three), (3, &three)]), None);
        // These servers are a majority of the new list, but not of the current voters.
        assert_eq!(next(&three, &[(1, &three), (3, &five), (4, &five), (5, &five)]), None);
        assert_eq!(next(&three, &[(2, &five), (3, &five)]), None);
        let grown = Some(vec![1, 2, 3, 4, 5]);
        assert_eq!(next(&three, &[(1, &three), (2, &five), (3, &five), (4, &five)]), grown);
        assert_eq!(next(&five, &[(1, &three), (2, &three), (4, &five), (5, &five)]), None);
        assert_eq!(next(&five, &[(1, &three), (2, &three), (3, &three)]), Some(vec![1, 2, 3]));
        // A standalone server grows into an ensemble as soon as its first peer agrees.
        let single = list(&LINES[..1]);
        assert_eq!(next(&single, &[(1, &three)]), None);
        assert_eq!(next(&single, &[(1, &three), (3, &three)]), Some(vec![1, 2, 3]));
    }

    #[test]
    fn no_old_address_remains_when_a_majority_has_moved() {
        let known = list(&LINES[..3]);
        let moved = list(&["server.1=x:1:1", "server.2=y:1:1", "server.3=z:1:1"]);
        let next = agreed_membership(&known, &[(1, &moved), (2, &moved)].into()).unwrap();
        assert_eq!(next.members, moved.members);
    }

    #[test]
    fn move_changes_every_address_and_no_member() {
        let moved = ["server.1=x:1:1", "server.2=y:1:1", "server.3=z:1:1"];
        let three = list(&LINES[..3]);
        assert!(is_move(&three, &list(&moved)));
        assert!(!is_move(&list(&LINES), &list(&moved)));
        assert!(!is_move(&list(&LINES[..2]), &list(&moved)));
        assert!(!is_move(&three, &list(&[moved[0], moved[1], "server.3=z:1:1:observer"])));
        assert!(!is_move(&three, &list(&[moved[0], moved[1], LINES[2]])));
    }

    #[test]
    fn address_follows_the_majority_and_ignores_the_own_wildcard() {
        let known = list(&LINES[..3]);
        let moved = list(&[LINES[0], LINES[1], "server.3=new:1:1"]);
        let own = list(&[LINES[0], LINES[1], "server.3=0.0.0.0:1:1"]);
        assert!(agreed_membership(&known, &[(1, &known), (2, &known), (3, &own)].into()).is_none());
        assert!(agreed_membership(&known, &[(1, &moved), (2, &known), (3, &own)].into()).is_none());
        let next =
            agreed_membership(&known, &[(1, &moved), (2, &moved), (3, &own)].into()).unwrap();
        assert_eq!(next.members, moved.members);
        // The two peers disagree about the address of server 3, so it does not change.
        let other = list(&[LINES[0], LINES[1], "server.3=another:1:1"]);
        assert!(agreed_membership(&known, &[(1, &moved), (2, &other), (3, &own)].into()).is_none());
    }
}
