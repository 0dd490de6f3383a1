//! Checks that each item of a plain, priority or locking queue is enqueued once and delivered to
//! exactly one consumer.
//!
//! In plain and priority queues, a consumer takes an item by deleting it. The item may only be lost
//! if the consumer's session ends before the reply arrives. In a locking queue, the item stays in
//! the queue while it is processed, and only the holder of its claim znode may delete it.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_state::{Body, Entry, StateMachine, TreeEvent, TreeEventKind};

use crate::checks::payload::{Serial, last_u64};
use crate::checks::recipes::exactly_once::ExactlyOnce;

/// The role of a znode in a queue.
#[derive(Debug, PartialEq, Eq)]
enum Kind {
    Item,
    /// A claim on the item at the given path.
    Claim(String),
}

fn classify(path: &str) -> Option<Kind> {
    let (parent, name) = path.rsplit_once('/')?;
    // A name with a tilde belongs to the fence of a claim.
    name.strip_prefix("entry-").filter(|rest| !rest.contains('~'))?;
    let queue = parent.strip_suffix("/taken");
    Some(queue.map_or(Kind::Item, |queue| Kind::Claim(format!("{queue}/entries/{name}"))))
}

/// The delivery state of a queue item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Queued,
    /// The given session has deleted the item but has not received the reply yet.
    Removed(i64),
    /// The item has been returned to its consumer.
    Taken,
    /// The item belonged to a locking queue and has been completed.
    Completed,
}

#[derive(Debug)]
struct Item {
    path: String,
    progress: Progress,
}

/// A claim on an item of a locking queue.
#[derive(Clone, Copy)]
struct ItemClaim {
    token: i64,
    /// The zxid at which the claim was deleted, or `None` if it still exists.
    deleted_at: Option<i64>,
}

/// The state of every item across all queues.
#[derive(Default)]
pub(crate) struct QueueItems {
    items: BTreeMap<Serial, Item>,
    by_path: BTreeMap<String, Serial>,
    /// The latest claim on each item, keyed by the item's path.
    claims: BTreeMap<String, ItemClaim>,
    /// The sessions that have ended. If a consumer deletes an item and its session then ends, the
    /// item might never be delivered. The check allows this loss.
    ended_sessions: BTreeSet<i64>,
    pub(crate) commits: ExactlyOnce,
}

impl QueueItems {
    /// Returns the number of items that have been taken or completed.
    pub(crate) fn consumed(&self) -> u64 {
        let is_consumed =
            |item: &&Item| matches!(item.progress, Progress::Taken | Progress::Completed);
        self.items.values().filter(is_consumed).count() as u64
    }

    /// Processes the tree events produced by a single log entry.
    pub(crate) fn on_change(
        &mut self,
        entry: &Entry,
        events: &[TreeEvent],
        zxid: i64,
        state: &StateMachine,
    ) -> Result<(), String> {
        if matches!(entry.body, Body::CloseSession) {
            self.ended_sessions.insert(entry.session_id);
        }
        for event in events {
            let Some(kind) = classify(&event.path) else { continue };
            match (event.kind, kind) {
                (TreeEventKind::Created, Kind::Item) => {
                    let data = state.get_data(&event.path, &[]).ok().and_then(|(data, _)| data);
                    let serial = last_u64(&data.unwrap_or_default(), 0).unwrap_or_default();
                    self.on_created(&event.path, serial)?;
                }
                (TreeEventKind::Deleted, Kind::Item) => {
                    self.on_deleted(&event.path, entry.session_id, zxid)?;
                }
                (TreeEventKind::Created, Kind::Claim(item)) => {
                    self.claims.insert(item, ItemClaim { token: zxid, deleted_at: None });
                }
                (TreeEventKind::Deleted, Kind::Claim(item)) => {
                    if let Some(claim) = self.claims.get_mut(&item) {
                        claim.deleted_at = Some(zxid);
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn on_created(&mut self, path: &str, serial: Serial) -> Result<(), String> {
        self.by_path.insert(path.to_owned(), serial);
        let item = Item { path: path.to_owned(), progress: Progress::Queued };
        match self.items.insert(serial, item) {
            Some(other) if other.path != path => {
                Err(format!("an item was enqueued twice, as {} and {path}", other.path))
            }
            Some(Item { progress: progress @ (Progress::Taken | Progress::Completed), .. }) => {
                Err(format!("{path} reappeared in its queue after it was {progress:?}"))
            }
            _ => Ok(()),
        }
    }

    fn on_deleted(&mut self, path: &str, session: i64, zxid: i64) -> Result<(), String> {
        let item = self.by_path.get(path).and_then(|serial| self.items.get_mut(serial));
        let Some(item) = item else { return Ok(()) };
        if !path.contains("/entries/") {
            item.progress = Progress::Removed(session);
            return Ok(());
        }
        item.progress = Progress::Completed;
        match self.claims.get(path) {
            Some(claim) if claim.deleted_at.is_none_or(|deleted_at| deleted_at == zxid) => {
                self.commits.on_commit(path, claim.token)
            }
            _ => Err(format!("{path} was completed without a valid claim")),
        }
    }

    /// Checks an item that a consumer has received. The item must have been removed from its queue,
    /// and must not have been delivered before.
    pub(crate) fn check_taken(&mut self, path: &str, serial: Serial) -> Result<(), String> {
        let item = self.items.get_mut(&serial).filter(|item| item.path == path);
        let Some(item) = item else {
            return Err(format!("{path} was delivered with the wrong payload"));
        };
        match std::mem::replace(&mut item.progress, Progress::Taken) {
            Progress::Removed(_) => Ok(()),
            progress => Err(format!("{path} was delivered while in state {progress:?}")),
        }
    }

    /// Records that a consumer in `session` is about to put an item back into its queue.
    pub(crate) fn on_put_back(&mut self, serial: Serial, session: i64) {
        if let Some(item) = self.items.get_mut(&serial) {
            item.progress = Progress::Removed(session);
        }
    }

    /// Checks that no item remains undelivered at the end of the run.
    pub(crate) fn check_end(&self) -> Result<(), String> {
        let is_undelivered = |item: &&Item| match item.progress {
            Progress::Queued => true,
            Progress::Removed(session) => !self.ended_sessions.contains(&session),
            Progress::Taken | Progress::Completed => false,
        };
        match self.items.values().find(is_undelivered) {
            Some(Item { path, progress }) => {
                Err(format!("{path} was never delivered and is in state {progress:?}"))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classify_distinguishes_items_from_claims() {
        assert_eq!(classify("/queue/entry-100-07"), Some(Kind::Item));
        assert_eq!(classify("/jobs/entries/entry-100-07"), Some(Kind::Item));
        let claim = Kind::Claim("/jobs/entries/entry-100-07".to_owned());
        assert_eq!(classify("/jobs/taken/entry-100-07"), Some(claim));
        assert_eq!(classify("/jobs/handles/m-07"), None);
    }

    #[test]
    fn item_must_be_delivered_exactly_once() {
        let mut items = QueueItems::default();
        items.on_created("/queue/entry-1", 7).unwrap();
        assert!(items.check_end().is_err());
        items.on_deleted("/queue/entry-1", 1, 10).unwrap();
        assert!(items.check_end().is_err());
        items.check_taken("/queue/entry-1", 7).unwrap();
        items.check_end().unwrap();
        assert!(items.check_taken("/queue/entry-1", 7).is_err());
        assert!(items.on_created("/queue/entry-1", 7).is_err());
        assert!(items.on_created("/queue/entry-2", 7).is_err());
    }
}
