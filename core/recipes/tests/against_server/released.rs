//! A source compatibility test. This code is written against the released API, matches every enum
//! variant and sets every struct field. It must keep compiling.

use bytes::Bytes;
use pinfold_client::{EventKind, Outcome, SessionState, Tls, Verify};
use pinfold_recipes::{
    CacheEvent, Cause, ElectionLayout, Failure, GroupEvent, LockLayout, MasterEvent, MasterOptions,
    NodeEvent, NodeMode, PartitionEvent, TaskPlace, WorkerEvent, WorkerOptions,
};

fn worker(event: WorkerEvent) -> &'static str {
    match event {
        WorkerEvent::Assigned(_) => "assigned",
        WorkerEvent::Revoked { task: _, token: _, cause: _, reason: _ } => "revoked",
        WorkerEvent::SessionLost => "lost",
        WorkerEvent::SessionRenewed => "renewed",
    }
}

fn master(event: MasterEvent) -> &'static str {
    match event {
        MasterEvent::Elected { token: _ } => "elected",
        MasterEvent::Deposed { reason: _ } => "deposed",
        MasterEvent::WorkerJoined { worker: _ } | MasterEvent::WorkerLeft { worker: _ } => "worker",
        MasterEvent::Asked(_) => "asked",
        MasterEvent::Assigned { task: _, worker: _ } => "assigned",
        MasterEvent::Reassigned { task: _, from: _ } => "reassigned",
        MasterEvent::Completed { task: _, worker: _ } => "completed",
        MasterEvent::Dead { task: _, reason: _ } => "dead",
    }
}

fn match_data_events(cache: CacheEvent, group: GroupEvent, node: NodeEvent, part: PartitionEvent) {
    match cache {
        CacheEvent::Added { path: _, node: _ } | CacheEvent::Changed { path: _, node: _ } => {}
        CacheEvent::Removed { path: _ } | CacheEvent::Initialized => {}
    }
    match group {
        GroupEvent::Joined(_) | GroupEvent::Updated(_) => {}
        GroupEvent::Left { id: _ } | GroupEvent::Initialized => {}
    }
    match node {
        NodeEvent::Kept { path: _, token: _ } | NodeEvent::Gone { reason: _ } => {}
        NodeEvent::Waiting { owner: _ } => {}
    }
    match part {
        PartitionEvent::Gained { item: _, token: _ } | PartitionEvent::Revoked { item: _ } => {}
        PartitionEvent::Lost { item: _, reason: _ } => {}
    }
}

fn match_enums(
    cause: Cause,
    state: SessionState,
    outcome: Outcome,
    event: EventKind,
    place: TaskPlace,
) {
    match cause {
        Cause::Failed | Cause::Vanished | Cause::Deadline | Cause::Cancelled => {}
        Cause::Unreadable => {}
    }
    match state {
        SessionState::Connecting | SessionState::Connected | SessionState::ReadOnly => {}
        SessionState::Suspended | SessionState::Expired => {}
        SessionState::AuthFailed | SessionState::Closed => {}
    }
    match outcome {
        Outcome::NotApplied | Outcome::MaybeApplied | Outcome::SessionOver => {}
    }
    match event {
        EventKind::Created | EventKind::Deleted | EventKind::DataChanged => {}
        EventKind::ChildrenChanged | EventKind::DataWatchRemoved => {}
        EventKind::ChildWatchRemoved | EventKind::PersistentWatchRemoved => {}
    }
    let _ = place;
}

fn build_options() -> (WorkerOptions, MasterOptions, Failure, Tls) {
    let worker = WorkerOptions { id: "w".to_owned(), capacity: 1, abilities: Vec::new() };
    let master = MasterOptions {
        id: "m".to_owned(),
        max_attempts: 3,
        strategy: None,
        retention: None,
        dead_retention: None,
    };
    let failure = Failure { reason: "no".to_owned(), retryable: false };
    let tls = Tls {
        ca_file: None,
        cert_file: None,
        key_file: None,
        store_password: None,
        verify: Verify::Full,
        server_name: None,
    };
    (worker, master, failure, tls)
}

#[test]
fn program_written_for_the_released_api_compiles() {
    let (options, _, failure, _) = build_options();
    assert_eq!((options.capacity, failure.retryable), (1, false));
    assert_eq!(worker(WorkerEvent::SessionLost), "lost");
    assert_eq!(master(MasterEvent::Elected { token: 1 }), "elected");
    match_data_events(
        CacheEvent::Initialized,
        GroupEvent::Initialized,
        NodeEvent::Waiting { owner: 0 },
        PartitionEvent::Revoked { item: String::new() },
    );
    let lock = LockLayout::Kazoo;
    let election = ElectionLayout::Kazoo;
    let node = NodeMode::Persistent;
    assert_ne!((lock, election, node), Default::default());
    let _: fn(Cause, SessionState, Outcome, EventKind, TaskPlace) = match_enums;
    let _: Result<Bytes, Failure> = Err("a string converts to a failure".into());
}
