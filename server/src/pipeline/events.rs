//! Sends the watch events of an applied entry to the connections that watch them.

use std::collections::BTreeMap;
use std::sync::Arc;

use pinfold_proto::Perms;
use pinfold_state::{StateMachine, TreeEvent, TreeEventKind, acl};

use crate::connection::{Connection, reply};
use crate::shared::Shared;
use crate::statistics::Statistics;

/// The size of the largest data that an event carries, in bytes.
const MAX_EVENT_DATA: i32 = 4 << 10;

/// Triggers the watches for `events`, appends the notifications to the watchers' output, and adds
/// their connections to `flush`.
pub(super) fn deliver(
    Shared { connections, statistics, .. }: &Shared,
    state: &StateMachine,
    events: &[TreeEvent],
    flush: &mut BTreeMap<u64, Arc<Connection>>,
) {
    if events.is_empty() {
        return;
    }
    let mut watches = connections.watches();
    for event in events {
        let notified = watches.trigger(event);
        if notified.is_empty() {
            continue;
        }
        let mut plain = None;
        count_watchers(statistics, event.kind, notified.len());
        let is_public = acl::allows(&event.acl, Perms::READ, &[]);
        let table = connections.table();
        for (watcher, wants_data) in notified {
            let Some(connection) = table.get(watcher) else { continue };
            // A watch must not leak information to a client that is not allowed to read the znode.
            if !is_public && !acl::allows(&event.acl, Perms::READ, &connection.auth()) {
                continue;
            }
            if !(wants_data && append_with_data(connection, state, event)) {
                let encode =
                    || reply::event(reply::event_type(event.kind), &event.path, event.zxid);
                connection.append_event(plain.get_or_insert_with(encode));
            }
            connections.enforce_budget_in(&table);
            connection.count_sent(statistics, 1);
            flush.entry(watcher).or_insert_with(|| connection.clone());
        }
    }
}

/// Appends the event for a created znode together with its data. Returns `false` if the client must
/// read the data itself.
fn append_with_data(connection: &Connection, state: &StateMachine, event: &TreeEvent) -> bool {
    if event.kind == TreeEventKind::Created
        && connection.has_spare_room()
        && let Ok((data, stat)) = state.get_data(&event.path, &connection.auth())
        && stat.data_length <= MAX_EVENT_DATA
    {
        connection.append(|out| reply::event_with_data(out, &event.path, data.as_ref(), &stat));
        return true;
    }
    false
}

fn count_watchers(statistics: &Statistics, kind: TreeEventKind, watchers: usize) {
    let summary = match kind {
        TreeEventKind::Created => &statistics.created_watchers,
        TreeEventKind::Deleted => &statistics.deleted_watchers,
        TreeEventKind::DataChanged => &statistics.changed_watchers,
        TreeEventKind::ChildrenChanged => &statistics.children_watchers,
    };
    summary.add(watchers as u64);
}
