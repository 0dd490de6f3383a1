//! The znode through which a standby asks the scout for tasks.
//!
//! The standby writes its wants, and the scout replaces them with hints. Both check the znode's
//! version, so a hint always answers the latest wants, and no hint is overwritten unread.

use bytes::Bytes;
use futures::future::BoxFuture;
use pinfold_client::ErrorCode::BadVersion;
use pinfold_client::{Client, Error, Stat, Watch};
use serde::{Deserialize, Serialize};

use crate::base::payload::{decode, encode};
use crate::base::registration::Registration;
use crate::base::session::unique_id;
use crate::base::znode::create_path;
use crate::tasks::claim::policy::Standing;
use crate::tasks::layout::Layout;
use crate::tasks::record::{TaskId, is_default};

/// The pending claim requests of one worker that have the same abilities.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Want {
    pub(super) worker: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) abilities: Vec<String>,
    /// The number of tasks that the worker would claim now. This is 0 while a suspect blocks it.
    pub(super) count: usize,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) standing: Standing,
}

/// The record in a mailbox. A record without wants or hints returns the last hints to the scout.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct MailboxHead {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) wants: Vec<Want>,
    /// The IDs of the tasks that the standby should try to claim.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) hints: Vec<String>,
}

impl MailboxHead {
    /// Decodes a record. Invalid data counts as an empty record.
    pub(super) fn parse(data: &Bytes) -> MailboxHead {
        decode(data).map(|(head, _)| head).unwrap_or_default()
    }
}

/// The data and stat of a mailbox, and the watch for its next change.
type MailboxRead = (Bytes, Stat, Option<Watch>);

/// A standby's end of its mailbox. Dropping it deletes the znode in the background.
pub(super) struct Mailbox {
    client: Client,
    znode: Registration,
    /// The version of the znode when we last read it, or -1 if it is unknown.
    version: i32,
    /// The unanswered wants in the znode, or `None` if the znode must be written in any case.
    posted: Option<Vec<Want>>,
    exchange: Option<BoxFuture<'static, Result<MailboxRead, Error>>>,
    watch: Option<Watch>,
    hints: Vec<TaskId>,
}

impl Mailbox {
    pub(super) async fn create(client: &Client, layout: &Layout) -> Result<Mailbox, Error> {
        create_path(client, &layout.mailboxes()).await?;
        let path = layout.mailbox(&unique_id(client));
        let znode = Registration::register(client, &path, &MailboxHead::default(), b"").await?;
        let (client, hints) = (client.clone(), Vec::new());
        Ok(Mailbox { client, znode, version: -1, posted: None, exchange: None, watch: None, hints })
    }

    /// Forgets the state of the znode, so that the next [`Mailbox::post`] overwrites it.
    pub(super) fn restart(&mut self) {
        (self.version, self.posted, self.exchange) = (-1, None, None);
        self.hints.clear();
    }

    /// Takes the hints that have arrived. If `is_idle` is set, no request is waiting for them, so
    /// the next [`Mailbox::post`] returns them to the scout.
    pub(super) fn take_hints(&mut self, is_idle: bool) -> Vec<TaskId> {
        if is_idle && !self.hints.is_empty() {
            self.posted = None;
        }
        std::mem::take(&mut self.hints)
    }

    /// Returns `true` if a request is in flight. [`Mailbox::next`] returns when it has completed.
    pub(super) fn is_busy(&self) -> bool {
        self.exchange.is_some()
    }

    /// Starts to write `wants`, unless the znode already describes them well enough.
    pub(super) fn post(&mut self, wants: Vec<Want>) {
        if self.posted.as_ref().is_some_and(|posted| covers(posted, &wants)) {
            return;
        }
        let record = encode(&MailboxHead { wants, hints: Vec::new() }, b"");
        let written = self.client.set(self.znode.path(), record, self.version);
        let read = self.client.get_watch(self.znode.path());
        self.exchange = Some(Box::pin(async move {
            match written.await {
                // The scout has answered in the meantime. The read returns its hints.
                Err(error) if error.is(BadVersion) => {}
                outcome => drop(outcome?),
            }
            read.await.map(|(data, stat, watch)| (data, stat, Some(watch)))
        }));
    }

    /// Waits until wants have been posted or hints have arrived. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Result<(), Error> {
        let exchange = match (&mut self.exchange, &mut self.watch) {
            (Some(exchange), _) => exchange,
            (None, None) => return std::future::pending().await,
            (exchange @ None, Some(watch)) => {
                watch.next().await;
                let read = self.client.get(self.znode.path());
                exchange
                    .insert(Box::pin(async { read.await.map(|(data, stat)| (data, stat, None)) }))
            }
        };
        let read = exchange.await;
        (self.exchange, self.watch) = (None, None);
        let (data, stat, watch) = read?;
        let MailboxHead { wants, hints } = MailboxHead::parse(&data);
        // Without a watch, we would miss the answer to the wants, so they must be written again.
        self.posted = (watch.is_some() || wants.is_empty()).then_some(wants);
        (self.version, self.watch) = (stat.version, watch);
        self.hints.extend(hints.iter().filter_map(|name| TaskId::parse(name)));
        Ok(())
    }
}

/// Returns `true` if the `posted` wants need no update. A count that has grown is only updated once
/// it has doubled, because the standby can ask for the rest after the answer.
fn covers(posted: &[Want], wants: &[Want]) -> bool {
    posted.len() == wants.len()
        && posted.iter().zip(wants).all(|(old, new)| {
            (&old.worker, &old.abilities, old.standing)
                == (&new.worker, &new.abilities, new.standing)
                && (new.count == old.count || (old.count..2 * old.count).contains(&new.count))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn want(count: usize) -> Want {
        Want { worker: "w".to_owned(), count, ..Want::default() }
    }

    #[test]
    fn wants_are_posted_again_when_they_shrink_double_or_change() {
        for (old, new, is_covered) in
            [(4, 4, true), (4, 7, true), (4, 8, false), (4, 3, false), (0, 0, true), (0, 1, false)]
        {
            assert_eq!(covers(&[want(old)], &[want(new)]), is_covered, "{old} to {new}");
        }
        assert!(!covers(&[want(1)], &[]));
        assert!(!covers(&[want(1)], &[Want { standing: Standing::Probing, ..want(1) }]));
        assert!(!covers(&[want(1)], &[Want { abilities: vec!["gpu".to_owned()], ..want(1) }]));
    }
}
