//! Tests for groups of several nodes that exchange messages in memory.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use pinfold_replication::{
    Committed, Consensus, Error, HardState, MembershipChange, MembershipStep, NodeConfig, NodeId,
    Outgoing, RaftNode, Role, commit_notice,
};

use crate::memory::MemoryLog;

pub(crate) struct Group {
    pub(crate) nodes: BTreeMap<NodeId, RaftNode<MemoryLog>>,
    committed: BTreeMap<NodeId, Vec<Committed>>,
    pub(crate) partitioned: Option<NodeId>,
    /// If this is set, it receives all appends, and only the other messages are delivered.
    pub(crate) delayed_appends: Option<Vec<Outgoing>>,
}

impl Group {
    pub(crate) fn new(ids: &[NodeId], voters: &[NodeId]) -> Self {
        let mut nodes = BTreeMap::new();
        for id in ids {
            let log = MemoryLog::with_voters(voters);
            nodes.insert(*id, RaftNode::new(&NodeConfig::new(*id), log).unwrap());
        }
        Self { nodes, committed: BTreeMap::new(), partitioned: None, delayed_appends: None }
    }

    /// Advances every node and delivers messages until no node has any work left.
    pub(crate) fn run_until_idle(&mut self) {
        let mut in_flight: VecDeque<Outgoing> = VecDeque::new();
        loop {
            for (id, node) in &mut self.nodes {
                while node.has_ready() {
                    let partitioned = self.partitioned == Some(*id);
                    let progress = node.advance(&mut |message| {
                        if !partitioned {
                            in_flight.push_back(message);
                        }
                    });
                    let committed = self.committed.entry(*id).or_default();
                    committed.extend(progress.unwrap().committed);
                    node.applied(committed.last().map_or(0, |entry| entry.index));
                }
            }
            let Some(message) = in_flight.pop_front() else { return };
            if let Some(delayed) = self.delayed_appends.as_mut().filter(|_| message.is_append) {
                delayed.push(message);
            } else if self.partitioned != Some(message.to)
                && let Some(node) = self.nodes.get_mut(&message.to)
            {
                node.step(&message.bytes).unwrap();
            }
        }
    }

    pub(crate) fn tick(&mut self, times: usize) {
        for _ in 0..times {
            for node in self.nodes.values_mut() {
                node.tick();
            }
            self.run_until_idle();
        }
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        let reachable = self.nodes.iter().filter(|(id, _)| self.partitioned != Some(**id));
        let mut leaders = reachable.filter(|(_, node)| node.status().role == Role::Leader);
        leaders.next().map(|(id, _)| *id)
    }

    pub(crate) fn propose(&mut self, id: NodeId, text: &'static str) -> Result<(), Error> {
        self.nodes.get_mut(&id).unwrap().propose(vec![Bytes::from_static(text.as_bytes())])?;
        self.run_until_idle();
        Ok(())
    }

    pub(crate) fn data(&self, id: NodeId) -> Vec<Bytes> {
        let all = self.committed[&id].iter().map(|entry| entry.data.clone());
        all.filter(|data| !data.is_empty()).collect()
    }
}

#[test]
fn three_servers_agree_and_only_the_leader_accepts_proposals() {
    let mut group = Group::new(&[1, 2, 3], &[1, 2, 3]);
    group.nodes.get_mut(&2).unwrap().campaign().unwrap();
    group.run_until_idle();
    assert_eq!(group.leader(), Some(2));
    group.propose(2, "one").unwrap();
    assert!(matches!(group.propose(1, "two"), Err(Error::NotLeader { leader: Some(2) })));
    group.tick(3);
    for id in [1, 2, 3] {
        assert_eq!(group.data(id), ["one"]);
    }
}

#[test]
fn leader_announces_a_commit_that_no_entry_follows() {
    let mut group = Group::new(&[1, 2, 3], &[1, 2, 3]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    group.delayed_appends = Some(Vec::new());
    group.propose(1, "one").unwrap();
    for append in group.delayed_appends.replace(Vec::new()).unwrap() {
        assert_eq!(commit_notice(&append.bytes), None);
        group.nodes.get_mut(&append.to).unwrap().step(&append.bytes).unwrap();
    }
    group.run_until_idle();
    let notices =
        group.delayed_appends.unwrap().into_iter().map(|append| commit_notice(&append.bytes));
    assert_eq!(notices.collect::<Vec<_>>(), [Some(2); 2]);
}

#[test]
fn follower_answers_a_commit_notice_only_if_it_is_repeated() {
    let mut group = Group::new(&[1, 2], &[1, 2]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    group.delayed_appends = Some(Vec::new());
    group.propose(1, "one").unwrap();
    let append = group.delayed_appends.replace(Vec::new()).unwrap().remove(0);
    group.nodes.get_mut(&2).unwrap().step(&append.bytes).unwrap();
    group.run_until_idle();
    let notice = group.delayed_appends.take().unwrap().remove(0);
    let follower = group.nodes.get_mut(&2).unwrap();
    for expected in [0, 1] {
        let mut responses = 0;
        follower.step(&notice.bytes).unwrap();
        while follower.has_ready() {
            follower.advance(&mut |_| responses += 1).unwrap();
        }
        assert_eq!(responses, expected);
        assert_eq!(follower.status().commit, 2);
    }
}

#[test]
fn partitioned_leader_is_replaced_and_loses_its_uncommitted_entry() {
    let mut group = Group::new(&[1, 2, 3], &[1, 2, 3]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    group.propose(1, "kept").unwrap();
    group.partitioned = Some(1);
    group.propose(1, "lost").unwrap();
    assert_eq!(group.data(1), ["kept"]);
    group.tick(60);
    let next = group.leader().unwrap();
    assert_ne!(next, 1);
    group.propose(next, "new").unwrap();
    assert_ne!(
        group.nodes[&1].status().role,
        Role::Leader,
        "a leader without a majority must step down"
    );
    group.partitioned = None;
    group.tick(5);
    for id in [1, 2, 3] {
        assert_eq!(group.data(id), ["kept", "new"]);
    }
}

#[test]
fn single_server_grows_to_three_voters() {
    let mut group = Group::new(&[1], &[1]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    group.propose(1, "alone").unwrap();
    for id in [2, 3] {
        let log = MemoryLog::with_voters(&[1]);
        group.nodes.insert(id, RaftNode::new(&NodeConfig::new(id), log).unwrap());
        let steps = vec![MembershipStep::AddVoter(id)];
        let leader = group.nodes.get_mut(&1).unwrap();
        let data = Bytes::from(format!("with {id}"));
        leader.propose_membership(&MembershipChange { steps, data }).unwrap();
        group.run_until_idle();
        group.tick(3);
    }
    for id in [1, 2, 3] {
        assert_eq!(group.nodes[&id].membership().voters, [1, 2, 3]);
    }
    group.partitioned = Some(3);
    group.propose(1, "two of three").unwrap();
    group.tick(2);
    let expected = ["alone", "with 2", "with 3", "two of three"];
    assert_eq!(group.data(2), expected);
    assert_eq!(group.data(1), expected);
}

#[test]
fn leader_steps_down_after_committing_its_own_removal() {
    assert_steps_down_after(MembershipStep::Remove(3));
}

#[test]
fn leader_steps_down_after_committing_its_own_demotion() {
    assert_steps_down_after(MembershipStep::AddLearner(3));
}

fn assert_steps_down_after(step: MembershipStep) {
    let mut group = Group::new(&[1, 2, 3], &[1, 2, 3]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    // Only server 3 receives the change before the leader is partitioned.
    let leader = group.nodes.get_mut(&1).unwrap();
    let steps = vec![step];
    leader.propose_membership(&MembershipChange { steps, data: Bytes::new() }).unwrap();
    let mut sent = Vec::new();
    leader.advance(&mut |message| sent.push(message)).unwrap();
    let removed = group.nodes.get_mut(&3).unwrap();
    for message in sent.iter().filter(|message| message.to == 3) {
        removed.step(&message.bytes).unwrap();
    }
    group.partitioned = Some(1);
    group.run_until_idle();
    // Server 3 has the longer log, so it wins the election and commits the change.
    while group.nodes[&3].membership().voters != [1, 2] {
        group.tick(1);
    }
    assert_ne!(group.nodes[&3].status().role, Role::Leader);
    group.partitioned = None;
    group.tick(60);
    let next = group.leader().unwrap();
    group.propose(next, "without it").unwrap();
    group.tick(3);
    assert_eq!(group.data(1), ["without it"]);
    assert_eq!(group.data(2), ["without it"]);
}

#[test]
fn server_0_can_lead_follow_and_restart() {
    let mut group = Group::new(&[0, 1, 2], &[0, 1, 2]);
    group.nodes.get_mut(&0).unwrap().campaign().unwrap();
    group.run_until_idle();
    assert_eq!(group.leader(), Some(0));
    assert_eq!(group.nodes[&1].status().leader, Some(0));
    group.propose(0, "led by 0").unwrap();
    let vote = group.nodes[&1].store().0.lock().unwrap().start.hard_state.vote;
    assert_ne!(vote, 0, "a vote for server 0 must not be stored as 0, which means no vote");

    let first = group.nodes.get_mut(&0).unwrap();
    assert_eq!(first.successors(), [1, 2]);
    assert!(first.has_caught_up(1));
    first.transfer_leader(1);
    group.run_until_idle();
    assert_eq!(group.nodes[&0].status().role, Role::Follower { leader: Some(1) });
    assert!(group.nodes[&1].has_caught_up(0));

    let log = group.nodes.remove(&0).unwrap().into_store();
    group.propose(1, "without 0").unwrap();
    group.nodes.insert(0, RaftNode::new(&NodeConfig::new(0), log).unwrap());
    group.committed.remove(&0);
    group.tick(5);
    assert_eq!(group.data(0), ["led by 0", "without 0"]);

    for (step, voters) in [(MembershipStep::Remove(0), 2), (MembershipStep::AddVoter(0), 3)] {
        let change = MembershipChange { steps: vec![step], data: Bytes::new() };
        group.nodes.get_mut(&1).unwrap().propose_membership(&change).unwrap();
        group.tick(5);
        let members = group.nodes[&2].membership();
        assert_eq!((members.voters.len(), members.contains(0)), (voters, voters == 3));
    }
}

#[test]
fn saved_vote_for_server_0_survives_a_restart() {
    for candidate in [0, 2] {
        let mut group = Group::new(&[0, 2], &[0, 1, 2]);
        let log = MemoryLog::with_voters(&[0, 1, 2]);
        log.0.lock().unwrap().start.hard_state =
            HardState { term: 1, vote: u64::MAX, ..HardState::default() };
        group.nodes.insert(1, RaftNode::new(&NodeConfig::new(1), log).unwrap());
        group.partitioned = Some(2 - candidate);
        group.nodes.get_mut(&candidate).unwrap().campaign().unwrap();
        group.run_until_idle();
        assert_eq!(group.leader(), (candidate == 0).then_some(0));
    }
}

#[test]
#[should_panic(expected = "Err` value: Store(StoreError { message: \"log/7 is damaged")]
fn leader_reports_a_read_error_while_catching_up_a_follower() {
    let log = MemoryLog::with_voters(&[1, 2, 3]);
    let mut group = Group::new(&[2, 3], &[1, 2, 3]);
    group.nodes.insert(1, RaftNode::new(&NodeConfig::new(1), log.clone()).unwrap());
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    group.partitioned = Some(3);
    for _ in 0..10 {
        // Write more data than the leader's entry cache can hold.
        let batch = vec![Bytes::from(vec![7; 60_000]); 20];
        group.nodes.get_mut(&1).unwrap().propose(batch).unwrap();
        group.run_until_idle();
    }
    log.0.lock().unwrap().fail_reads = true;
    group.partitioned = None;
    group.tick(10);
}

/// Returns the store of a former member whose data directory was wiped.
pub(crate) fn wiped_store(initial_voters: &[NodeId]) -> MemoryLog {
    let log = MemoryLog::with_voters(initial_voters);
    log.0.lock().unwrap().start.hard_state.abstains = true;
    log
}

#[test]
fn wiped_server_abstains_from_elections_until_it_catches_up() {
    let mut group = Group::new(&[1, 2, 3], &[1, 2, 3]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    group.partitioned = Some(3);
    group.propose(1, "acknowledged").unwrap();
    assert_eq!(group.data(1), ["acknowledged"]);

    let log = wiped_store(&[1, 2, 3]);
    group.nodes.insert(2, RaftNode::new(&NodeConfig::new(2), log.clone()).unwrap());
    group.committed.clear();
    group.partitioned = Some(1);
    group.nodes.get_mut(&2).unwrap().campaign().unwrap();
    group.tick(60);
    assert_eq!(group.leader(), None, "a server without the committed entry must not be elected");

    group.partitioned = None;
    group.tick(60);
    assert_eq!(group.data(2), ["acknowledged"]);
    assert!(!log.0.lock().unwrap().start.hard_state.abstains);
    let leader = group.leader().unwrap();
    group.partitioned = Some(leader);
    group.tick(60);
    assert!(group.leader().is_some(), "the wiped server must vote again after catching up");
}

#[test]
fn wiped_server_does_not_follow_a_deposed_leader() {
    let mut group = Group::new(&[1, 2, 3], &[1, 2, 3]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    let frozen = group.nodes.remove(&1).unwrap();
    group.tick(60);
    let leader = group.leader().unwrap();
    group.propose(leader, "acknowledged").unwrap();

    let wiped = 5 - leader;
    restart_on(&mut group, wiped, wiped_store(&[1, 2, 3]));
    group.nodes.insert(1, frozen);
    group.partitioned = Some(leader);
    group.propose(1, "conflicting").unwrap();
    group.tick(60);
    assert!(group.data(1).is_empty());

    group.partitioned = None;
    group.tick(60);
    for id in [1, 2, 3] {
        assert_eq!(group.data(id), ["acknowledged"]);
    }
}

#[test]
fn wiped_sole_initial_voter_does_not_elect_itself() {
    let log = wiped_store(&[1]);
    let mut group = Group::new(&[], &[]);
    group.nodes.insert(1, RaftNode::new(&NodeConfig::new(1), log).unwrap());
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.tick(60);
    assert_eq!(group.leader(), None);
}

/// Returns an independent copy of a node's store.
fn copy_store(group: &Group, id: NodeId) -> MemoryLog {
    let copy = MemoryLog::default();
    let disk = group.nodes[&id].store().0.lock().unwrap();
    copy.0.lock().unwrap().start = disk.start.clone();
    copy.0.lock().unwrap().entries = disk.entries.clone();
    copy
}

pub(crate) fn restart_on(group: &mut Group, id: NodeId, store: MemoryLog) {
    group.nodes.insert(id, RaftNode::new(&NodeConfig::new(id), store).unwrap());
    group.committed.remove(&id);
}

#[test]
fn server_restarts_at_most_one_membership_change_behind() {
    let mut group = Group::new(&[1, 2, 3, 4, 5], &[1, 2, 3]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    let before = copy_store(&group, 3).0.lock().unwrap().start.clone();
    let steps = vec![MembershipStep::AddVoter(4), MembershipStep::AddVoter(5)];
    let change = MembershipChange { steps, data: Bytes::new() };
    group.nodes.get_mut(&1).unwrap().propose_membership(&change).unwrap();
    group.tick(3);
    // Server 3 crashed after it had stored both entries of the joint change, and nothing else.
    let store = copy_store(&group, 3);
    store.0.lock().unwrap().start = before;
    restart_on(&mut group, 3, store);
    group.partitioned = Some(3);
    group.run_until_idle();
    assert_eq!(group.nodes[&3].membership().voters.len(), 5);
}

#[test]
fn old_copy_never_commits_an_entry_that_was_overwritten() {
    // The copy's log is shorter or longer than the leader's, and its saved term is old or current.
    for (uncommitted, has_current_term) in [(1, false), (1, true), (9, false), (9, true)] {
        let mut group = Group::new(&[1, 2, 3], &[1, 2, 3]);
        group.nodes.get_mut(&1).unwrap().campaign().unwrap();
        group.run_until_idle();
        group.propose(1, "kept").unwrap();
        group.partitioned = Some(1);
        for _ in 0..uncommitted {
            group.propose(1, "lost").unwrap();
        }
        let copy = copy_store(&group, 1);
        group.tick(60);
        let leader = group.leader().unwrap();
        group.partitioned = None;
        group.propose(leader, "new").unwrap();
        group.tick(5);
        if has_current_term {
            copy.0.lock().unwrap().start.hard_state.term = group.nodes[&leader].status().term;
        }
        restart_on(&mut group, 1, copy);
        group.tick(5);
        assert_eq!(group.data(1), ["kept", "new"], "{uncommitted} {has_current_term}");
        assert!(!group.nodes[&1].is_abstaining() && group.nodes[&leader].has_caught_up(1));
    }
}

#[test]
fn old_copy_of_a_single_voter_follows_the_grown_group() {
    let mut group = Group::new(&[1, 2, 3], &[1]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    let copy = copy_store(&group, 1);
    for id in [2, 3] {
        let steps = vec![MembershipStep::AddVoter(id)];
        let change = MembershipChange { steps, data: Bytes::new() };
        group.nodes.get_mut(&1).unwrap().propose_membership(&change).unwrap();
        group.tick(3);
    }
    group.propose(1, "grown").unwrap();
    restart_on(&mut group, 1, copy);
    // Without server 3, server 2 can only campaign. That must stop the copy from electing itself.
    group.partitioned = Some(3);
    for _ in 0..20 {
        group.nodes.get_mut(&2).unwrap().tick();
        group.run_until_idle();
    }
    group.tick(60);
    assert_eq!(group.leader(), None);
    group.partitioned = None;
    group.tick(60);
    assert_eq!(group.data(1), ["grown"]);
    assert_eq!(group.nodes[&1].membership().voters, [1, 2, 3]);
}

#[test]
fn non_voter_does_not_start_an_election() {
    let mut group = Group::new(&[1], &[1]);
    group
        .nodes
        .insert(2, RaftNode::new(&NodeConfig::new(2), MemoryLog::with_voters(&[1])).unwrap());
    group.nodes.get_mut(&2).unwrap().campaign().unwrap();
    assert_eq!(group.nodes[&2].status().role, Role::Follower { leader: None });
}
