//! Tests of a group whose control messages overtake its entries, or arrive twice.

use bytes::Bytes;
use pinfold_replication::{Consensus, LeaderQuery, Outgoing, Role};

use crate::group::Group;

/// Returns three servers, of which server 1 leads.
fn led_group() -> Group {
    let mut group = Group::new(&[1, 2, 3], &[1, 2, 3]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    group
}

/// Passes `message` to server `id`, and returns the messages that the server sends.
fn deliver(group: &mut Group, id: u64, message: &[u8]) -> Vec<Outgoing> {
    let node = group.nodes.get_mut(&id).unwrap();
    let mut sent = Vec::new();
    node.step(message).unwrap();
    while node.has_ready() {
        node.advance(&mut |message| sent.push(message)).unwrap();
    }
    sent
}

#[test]
fn old_heartbeat_response_does_not_confirm_a_repeated_request() {
    let mut group = led_group();
    let query = LeaderQuery { id: 3, nonce: 7 };
    let heartbeats = deliver(&mut group, 1, &query.request(1));
    let heartbeat = heartbeats.iter().find(|message| message.to == 2).unwrap();
    let response = deliver(&mut group, 2, &heartbeat.bytes).remove(0);
    let is_answered =
        |sent: Vec<Outgoing>| sent.iter().any(|reply| query.answer(&reply.bytes).is_some());
    assert!(is_answered(deliver(&mut group, 1, &response.bytes)));
    deliver(&mut group, 1, &query.request(1));
    assert!(!is_answered(deliver(&mut group, 1, &response.bytes)));
}

#[test]
fn heartbeats_do_not_make_the_leader_send_more_entries() {
    const ENTRY_BYTES: usize = 50_000;
    for is_probing in [false, true] {
        let mut group = led_group();
        group.delayed_appends = Some(Vec::new());
        let leader = group.nodes.get_mut(&1).unwrap();
        if is_probing {
            leader.report_unreachable(2);
            leader.report_unreachable(3);
        }
        for _ in 0..200 {
            leader.propose(vec![Bytes::from(vec![1; ENTRY_BYTES])]).unwrap();
        }
        let large = |group: &Group| {
            group
                .delayed_appends
                .iter()
                .flatten()
                .filter(|append| append.bytes.len() > ENTRY_BYTES)
                .count()
        };
        group.run_until_idle();
        let before = large(&group);
        group.tick(50);
        assert_eq!((large(&group), group.leader()), (before, Some(1)));
        // The delayed appends are lost, and the leader must find that out.
        group.delayed_appends = None;
        group.tick(3);
        assert_eq!(group.data(2).len(), 200);
    }
}

#[test]
fn leader_whose_entries_reach_no_follower_steps_down() {
    let mut group = led_group();
    group.delayed_appends = Some(Vec::new());
    group.propose(1, "stuck").unwrap();
    group.tick(199);
    assert_eq!(group.leader(), Some(1));
    group.tick(2);
    assert_ne!(group.nodes[&1].status().role, Role::Leader);
}

#[test]
fn leader_steps_down_if_one_voter_is_down_and_two_receive_no_entries() {
    let mut group = Group::new(&[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]);
    group.nodes.get_mut(&1).unwrap().campaign().unwrap();
    group.run_until_idle();
    group.delayed_appends = Some(Vec::new());
    group.partitioned = Some(5);
    group.propose(1, "stuck").unwrap();
    let append =
        group.delayed_appends.iter().flatten().find(|append| append.to == 2).unwrap().clone();
    group.nodes.get_mut(&2).unwrap().step(&append.bytes).unwrap();
    group.tick(201);
    assert_ne!(group.nodes[&1].status().role, Role::Leader);
}

#[test]
fn leader_that_the_others_cannot_replace_keeps_waiting() {
    let mut group = led_group();
    group.delayed_appends = Some(Vec::new());
    group.partitioned = Some(3);
    group.propose(1, "stuck").unwrap();
    let term = group.nodes[&1].status().term;
    group.tick(500);
    assert_eq!((group.leader(), group.nodes[&1].status().term), (Some(1), term));
}
