//! Subscriptions to the results of a task queue, or to the progress of a single job.
//!
//! A subscription must not read faster than the application consumes its events, or unread results
//! would fill the memory. It therefore pauses while the binding has not drained its earlier events.
//! A binding that moves events into an iterator also sets a limit, and raises it as they are read.

use std::sync::Arc;

use bytes::Bytes;
use pinfold_client as core;
use pinfold_recipes::{JobProgress, JobResult, Progress, Results};
use tokio::sync::{Mutex, watch};

use crate::inbox::Inbox;
use crate::running::{Recipe, Recipes};
use crate::{Item, RecipeEvent, RecipeEventKind, Value};

/// The maximum number of one subscription's events in the inbox.
const MAX_UNDRAINED: u64 = 64;

pub(super) enum Source {
    Results(Results),
    Progress(Progress),
}

struct Cursor {
    source: Source,
    /// The number of events that the source has emitted.
    emitted: u64,
}

pub(super) struct Subscription {
    cursor: Mutex<Cursor>,
    /// The total number of events that may be emitted, or `None` if the binding has set no limit.
    limit: watch::Sender<Option<u64>>,
    inbox: Arc<Inbox>,
    handle: u64,
}

impl Recipes {
    /// Starts a subscription with the handle `ticket`.
    pub(super) fn subscribe(&self, ticket: u64, source: Source) -> Value {
        let subscription = Subscription {
            cursor: Mutex::new(Cursor { source, emitted: 0 }),
            limit: watch::Sender::new(None),
            inbox: self.inbox.clone(),
            handle: ticket,
        };
        self.register(ticket, subscription)
    }
}

impl Subscription {
    pub(super) fn raise_limit(&self, limit: u64) {
        self.limit.send_modify(|current| *current = (*current).max(Some(limit)));
    }

    /// Waits until the binding has drained all events of this subscription.
    async fn wait_until_drained(&self) {
        let is_own =
            |item: &Item| matches!(item, Item::Recipe { recipe, .. } if *recipe == self.handle);
        loop {
            let drained = self.inbox.drained();
            if !self.inbox.any(is_own) {
                return;
            }
            drained.await;
        }
    }
}

impl Recipe for Subscription {
    const DESCRIPTION: &'static str = "a task queue watch";

    async fn next(&self) -> Option<RecipeEvent> {
        let Cursor { source, emitted } = &mut *self.cursor.lock().await;
        if emitted.is_multiple_of(MAX_UNDRAINED) {
            self.wait_until_drained().await;
        }
        let is_allowed = |limit: &Option<u64>| limit.is_none_or(|limit| *emitted < limit);
        // The wait cannot fail, because `self` owns the sender.
        drop(self.limit.subscribe().wait_for(is_allowed).await);
        let event = match source {
            Source::Results(results) => results.next().await?.map(result_event),
            Source::Progress(progress) => progress.next().await?.map(progress_event),
        };
        *emitted += 1;
        Some(event.unwrap_or_else(|error| error_event(&error)))
    }

    async fn end(self) -> Result<(), core::Error> {
        Ok(())
    }

    async fn abandon(self) -> Result<(), core::Error> {
        // Progress that ends without an error would tell the application that its job finished.
        if let Source::Progress(_) = self.cursor.into_inner().source {
            let error = core::Error::new(core::ErrorKind::Closed, "the client is closed");
            self.inbox.push(Item::Recipe { recipe: self.handle, event: error_event(&error) });
        }
        Ok(())
    }
}

fn result_event(done: JobResult) -> RecipeEvent {
    let JobResult { job, attempt, worker, result } = done;
    let (kind, payload, reason) = match result {
        Ok(payload) => (RecipeEventKind::TaskCompleted, payload, String::new()),
        Err(reason) => (RecipeEventKind::TaskDead, Bytes::new(), reason),
    };
    RecipeEvent { attempt, worker, payload, reason, ..RecipeEvent::job(kind, job) }
}

pub(super) fn progress_event(progress: JobProgress) -> RecipeEvent {
    let JobProgress { job, attempt, worker, data, .. } = progress;
    let kind = RecipeEventKind::TaskProgress;
    RecipeEvent { attempt, worker, payload: data, ..RecipeEvent::job(kind, job) }
}

/// Returns the event from which a binding raises the error that ended the subscription.
fn error_event(error: &core::Error) -> RecipeEvent {
    RecipeEvent {
        token: error.code().into(),
        item: error.name().to_owned(),
        reason: error.to_string(),
        path: error.path().unwrap_or_default().to_owned(),
        ..RecipeEvent::of(RecipeEventKind::SessionLost)
    }
}
