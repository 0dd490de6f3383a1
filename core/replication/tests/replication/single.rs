//! Tests for a group with a single voter, which is how a standalone server runs.

use bytes::Bytes;
use pinfold_replication::{
    Committed, Consensus, Error, LogStore, Membership, MembershipChange, MembershipStep,
    NodeConfig, RaftNode, Role, SnapshotMeta,
};

use crate::memory::MemoryLog;

fn node(log: &MemoryLog) -> RaftNode<MemoryLog> {
    RaftNode::new(&NodeConfig::new(1), log.clone()).unwrap()
}

/// Advances the node until it has no work left, and returns the committed entries.
fn run_until_idle(node: &mut RaftNode<MemoryLog>) -> Vec<Committed> {
    let mut committed = Vec::new();
    while node.has_ready() {
        let progress = node.advance(&mut |_| panic!("a standalone server must not send messages"));
        committed.extend(progress.unwrap().committed);
        if let Some(last) = committed.last() {
            node.applied(last.index);
        }
    }
    committed
}

/// Starts a node the way the server does, by applying the committed entries and then starting an
/// election.
fn start(log: &MemoryLog) -> (RaftNode<MemoryLog>, Vec<Committed>) {
    let mut node = node(log);
    let mut committed = run_until_idle(&mut node);
    node.campaign().unwrap();
    committed.extend(run_until_idle(&mut node));
    (node, committed)
}

fn batch(texts: &[&str]) -> Vec<Bytes> {
    texts.iter().map(|text| Bytes::copy_from_slice(text.as_bytes())).collect()
}

#[test]
fn sole_voter_leads_immediately_and_commits_a_batch_with_one_append_and_sync() {
    let log = MemoryLog::with_voters(&[1]);
    let mut node = node(&log);
    node.campaign().unwrap();
    assert_eq!(node.advance(&mut |_| ()).unwrap().role, Some(Role::Leader));
    let first = run_until_idle(&mut node);
    assert_eq!(first.len(), 1);
    assert!(first[0].data.is_empty(), "the leader's first entry must be a no-op");
    let counts = || {
        let disk = log.0.lock().unwrap();
        (disk.appends, disk.syncs, disk.hard_state_saves)
    };
    let before = counts();
    let proposed = node.propose(batch(&["a", "b", "c"])).unwrap();
    assert_eq!((proposed.first, proposed.last, proposed.term), (2, 4, 1));
    let data: Vec<_> = run_until_idle(&mut node).into_iter().map(|entry| entry.data).collect();
    assert_eq!(data, batch(&["a", "b", "c"]));
    assert_eq!(counts(), (before.0 + 1, before.1 + 1, before.2));
    assert_eq!(log.0.lock().unwrap().reads, 0, "new entries must be served from the cache");
}

#[test]
fn committed_entries_are_delivered_while_the_next_batch_syncs() {
    let log = MemoryLog::with_voters(&[1]);
    let (mut node, _) = start(&log);
    node.propose(batch(&["a"])).unwrap();
    assert!(
        node.advance(&mut |_| ()).unwrap().committed.is_empty(),
        "the commit must be reported by the next advance"
    );
    node.propose(batch(&["b"])).unwrap();
    let syncs = log.0.lock().unwrap().syncs;
    let committed = node.advance(&mut |_| ()).unwrap().committed;
    assert_eq!(committed.iter().map(|entry| &entry.data[..]).collect::<Vec<_>>(), [b"a"]);
    assert_eq!(
        log.0.lock().unwrap().syncs,
        syncs,
        "applying entries must not wait for the next sync"
    );
    assert_eq!(run_until_idle(&mut node).len(), 1);
    assert_eq!(log.0.lock().unwrap().syncs, syncs + 1);
}

#[test]
fn restart_redelivers_entries_after_the_snapshot() {
    let log = MemoryLog::with_voters(&[1]);
    let (mut first, _) = start(&log);
    first.propose(batch(&["a", "b", "c"])).unwrap();
    run_until_idle(&mut first);
    let meta = SnapshotMeta { index: 2, term: 1, membership: Membership::single(1) };
    first.snapshot_taken(&meta).unwrap();
    first.close().unwrap();
    drop(first);
    assert_eq!(node(&log).status().applied, 2);
    let (_, committed) = start(&log);
    let data: Vec<_> = committed.iter().map(|entry| entry.data.clone()).collect();
    assert_eq!(data, batch(&["b", "c", ""]));
    assert_eq!(committed[2].term, 2, "the last entry must be the new leader's no-op");
}

#[test]
fn long_log_is_replayed_in_bounded_batches() {
    let log = MemoryLog::with_voters(&[1]);
    let (mut first, _) = start(&log);
    let big = Bytes::from(vec![7; 60_000]);
    for _ in 0..20 {
        first.propose(vec![big.clone(); 20]).unwrap();
        run_until_idle(&mut first);
    }
    first.close().unwrap();
    drop(first);
    let mut second = node(&log);
    let mut indexes = Vec::new();
    let mut rounds = 0;
    while second.has_ready() {
        let committed = second.advance(&mut |_| ()).unwrap().committed;
        let bytes: usize = committed.iter().map(|entry| entry.data.len()).sum();
        assert!(bytes <= 16 << 20, "delivered {bytes} bytes in one batch");
        indexes.extend(committed.iter().map(|entry| entry.index));
        if let Some(last) = indexes.last() {
            second.applied(*last);
        }
        rounds += 1;
    }
    assert_eq!(indexes, (1..=401).collect::<Vec<_>>());
    assert!(rounds > 1);
    second.campaign().unwrap();
    assert_eq!(
        run_until_idle(&mut second).len(),
        1,
        "only the new leader's no-op must be committed"
    );
    let largest = log.0.lock().unwrap().largest_read;
    assert!(largest <= 5 << 20, "read {largest} bytes in one call");
}

#[test]
fn applied_membership_change_does_not_delay_the_election_after_a_restart() {
    let log = MemoryLog::with_voters(&[1]);
    let (mut first, _) = start(&log);
    let steps = vec![MembershipStep::AddLearner(2)];
    first.propose_membership(&MembershipChange { steps, data: Bytes::new() }).unwrap();
    while first.has_ready() {
        let committed = first.advance(&mut |_| ()).unwrap().committed;
        if let Some(last) = committed.last() {
            first.applied(last.index);
        }
    }
    first.close().unwrap();
    drop(first);
    let mut second = node(&log);
    assert_eq!(run_until_idle(&mut second).len(), 2);
    second.campaign().unwrap();
    second.advance(&mut |_| ()).unwrap();
    assert_eq!(second.status().role, Role::Leader);
}

#[test]
fn unapplied_membership_change_beyond_the_first_batch_prevents_an_election() {
    let log = MemoryLog::with_voters(&[1]);
    let (mut first, _) = start(&log);
    for _ in 0..10 {
        first.propose(vec![Bytes::from(vec![7; 60_000]); 20]).unwrap();
        run_until_idle(&mut first);
    }
    let steps = vec![MembershipStep::AddLearner(2)];
    first.propose_membership(&MembershipChange { steps, data: Bytes::new() }).unwrap();
    first.advance(&mut |_| ()).unwrap();
    first.advance(&mut |_| ()).unwrap();
    first.close().unwrap();
    drop(first);
    let mut second = node(&log);
    let first_batch = second.advance(&mut |_| ()).unwrap().committed;
    assert!(first_batch.len() < 201, "the log must be longer than one batch");
    second.campaign().unwrap();
    assert_eq!(second.status().role, Role::Follower { leader: None });
    let largest = log.0.lock().unwrap().largest_read;
    assert!(largest <= 5 << 20, "read {largest} bytes in one call");
    second.applied(first_batch.last().unwrap().index);
    assert_eq!(run_until_idle(&mut second).last().unwrap().index, 202);
    second.campaign().unwrap();
    second.advance(&mut |_| ()).unwrap();
    assert_eq!(second.status().role, Role::Leader);
}

#[test]
fn invalid_entry_rejects_the_whole_batch() {
    let log = MemoryLog::with_voters(&[1]);
    let (mut node, _) = start(&log);
    let limit = log.max_entry_size();
    let large = vec![Bytes::from_static(b"x"), Bytes::from(vec![0; limit + 1])];
    assert!(matches!(node.propose(large), Err(Error::EntryTooLarge { .. })));
    assert!(matches!(node.propose(vec![Bytes::new()]), Err(Error::EmptyEntry)));
    assert!(matches!(node.propose(Vec::new()), Err(Error::EmptyEntry)));
    assert!(!node.has_ready());
}

#[test]
fn failed_sync_stops_all_commits_and_writes() {
    let log = MemoryLog::with_voters(&[1]);
    let (mut node, _) = start(&log);
    node.propose(batch(&["a"])).unwrap();
    log.0.lock().unwrap().fail_sync = true;
    assert!(matches!(node.advance(&mut |_| ()), Err(Error::Store(_))));
    log.0.lock().unwrap().fail_sync = false;
    assert!(!node.has_ready());
    assert!(matches!(node.advance(&mut |_| ()), Err(Error::Store(_))));
    assert_eq!(log.0.lock().unwrap().syncs, 2, "a failed sync must not be retried");
}

#[test]
fn read_index_completes_immediately() {
    let log = MemoryLog::with_voters(&[1]);
    let (mut node, _) = start(&log);
    node.propose(batch(&["a"])).unwrap();
    run_until_idle(&mut node);
    node.read_index(Bytes::from_static(b"me"));
    let progress = node.advance(&mut |_| ()).unwrap();
    assert_eq!(progress.read_states.len(), 1);
    assert_eq!(progress.read_states[0].index, 2);
    assert_eq!(progress.read_states[0].context, "me");
}

#[test]
fn startup_rejects_a_hard_state_that_contradicts_the_log() {
    let log = MemoryLog::with_voters(&[1]);
    let (mut first, _) = start(&log);
    first.propose(batch(&["a", "b"])).unwrap();
    run_until_idle(&mut first);
    first.close().unwrap();
    drop(first);
    log.0.lock().unwrap().entries.pop();
    let error = RaftNode::new(&NodeConfig::new(1), log.clone()).err().unwrap().to_string();
    assert!(error.contains("entry 3 was committed, but the log ends at entry 2"), "{error}");
    log.0.lock().unwrap().start.hard_state.term = 0;
    let error = RaftNode::new(&NodeConfig::new(1), log).err().unwrap().to_string();
    assert!(error.contains("term 1"), "{error}");
}
