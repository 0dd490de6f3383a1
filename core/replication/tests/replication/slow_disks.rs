//! Tests for nodes that keep running while their disks sync.

use std::task::{Context, Waker};

use pinfold_replication::{Consensus, NodeId, Role, internal};

use crate::group::{Group, restart_on, wiped_store};

/// Returns a group that server 1 leads, in which a sync takes `sync_ticks`.
fn slow_group(sync_ticks: usize) -> Group {
    let mut group = Group::new(&[1, 2, 3], &[1, 2, 3]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    for node in group.nodes.values_mut() {
        internal::sync_in_background(node);
        node.set_sync_ticks(sync_ticks);
    }
    group
}

/// Ends the running sync of server `id`, and delivers its acknowledgements.
fn end_sync(group: &mut Group, id: NodeId) {
    let node = group.nodes.get_mut(&id).unwrap();
    let mut sent = Vec::new();
    node.store().0.lock().unwrap().background_syncs = 1;
    node.poll_persist(&mut Context::from_waker(Waker::noop()), &mut |message| sent.push(message))
        .unwrap();
    for message in sent {
        group.nodes.get_mut(&message.to).unwrap().step(&message.bytes).unwrap();
    }
    group.run_until_idle();
}

#[test]
fn entry_commits_only_after_a_sync_that_began_after_its_write() {
    let mut group = slow_group(1);
    group.propose(1, "first").unwrap();
    group.propose(1, "second").unwrap();
    group.tick(100);
    assert_eq!(group.leader(), Some(1), "heartbeats must not wait for the disks");
    end_sync(&mut group, 1);
    assert!(group.data(1).is_empty());
    end_sync(&mut group, 2);
    assert_eq!(group.data(1), ["first"]);
    end_sync(&mut group, 1);
    assert_eq!(group.data(1), ["first"]);
    end_sync(&mut group, 2);
    assert_eq!(group.data(1), ["first", "second"]);
}

#[test]
fn leader_may_be_silent_for_several_slow_syncs() {
    let mut group = slow_group(10);
    group.partitioned = Some(1);
    group.tick(55);
    assert_eq!(group.nodes[&1].status().role, Role::Leader);
    assert_eq!(group.nodes[&2].status().leader, Some(1));
    group.tick(60);
    assert!(group.leader().is_some());
}

#[test]
fn server_with_unsynced_entries_can_win_an_election() {
    let mut group = slow_group(1);
    group.propose(1, "unsynced").unwrap();
    group.nodes.remove(&1);
    group.tick(60);
    let leader = group.leader().unwrap();
    for id in [2, 3] {
        end_sync(&mut group, id);
    }
    assert_eq!(group.data(leader), ["unsynced"]);
}

#[test]
fn simultaneous_campaigns_do_not_split_the_vote() {
    let mut group = slow_group(0);
    group.nodes.remove(&1);
    for node in group.nodes.values_mut() {
        node.campaign().unwrap();
    }
    group.run_until_idle();
    assert_eq!(group.leader(), Some(2));
}

#[test]
fn voter_reports_a_pre_vote_once_and_only_if_it_granted_it() {
    let mut group = Group::new(&[1, 2, 3, 4], &[1, 2, 3, 4, 5]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    // Only server 4 receives the last entry.
    let behind = [2, 3].map(|id| (id, group.nodes.remove(&id).unwrap()));
    group.propose(1, "last").unwrap();
    group.nodes.extend(behind);

    group.nodes.remove(&1);
    group.nodes.values_mut().for_each(|node| node.forget_leader());
    group.nodes.get_mut(&2).unwrap().campaign().unwrap();
    group.run_until_idle();
    let mut take = |id| group.nodes.get_mut(&id).unwrap().take_granted_pre_vote();
    assert_eq!([take(3), take(3), take(4)], [true, false, false]);
}

#[test]
fn follower_with_a_slow_disk_does_not_delay_a_failover() {
    let mut group = slow_group(0);
    group.nodes.get_mut(&3).unwrap().set_sync_ticks(40);
    group.nodes.remove(&1);
    group.tick(20);
    assert_eq!(group.leader(), Some(2));
}

#[test]
fn very_slow_disks_delay_a_failover_by_a_bounded_time() {
    let mut group = slow_group(40);
    group.nodes.remove(&1);
    group.tick(100);
    assert!(group.leader().is_some());
}

#[test]
fn leader_stays_while_all_disks_stand_still() {
    let mut group = slow_group(1);
    let term = group.nodes[&1].status().term;
    group.propose(1, "unsynced").unwrap();
    group.tick(400);
    assert_eq!(group.leader(), Some(1));
    assert_eq!(group.nodes[&1].status().term, term);
}

#[test]
fn wiped_server_votes_again_although_entries_commit_during_each_of_its_syncs() {
    let mut group = slow_group(1);
    restart_on(&mut group, 3, wiped_store(&[1, 2, 3]));
    internal::sync_in_background(group.nodes.get_mut(&3).unwrap());
    group.nodes.get_mut(&3).unwrap().set_sync_ticks(1);
    for _ in 0..10 {
        group.tick(1);
        group.propose(1, "steady").unwrap();
        for id in [1, 2] {
            end_sync(&mut group, id);
        }
        let wiped = &group.nodes[&3];
        assert!(wiped.is_abstaining() || internal::synced_index(wiped) > 0);
        end_sync(&mut group, 3);
    }
    assert!(!group.nodes[&3].is_abstaining());
}
