//! The scout's end of the mailboxes. It reads the wants of the standbys and writes the hints.

use std::collections::BTreeSet;

use futures::future::{BoxFuture, join_all};
use futures::stream::{FuturesUnordered, StreamExt};
use pinfold_client::ErrorCode::{BadVersion, NoNode};
use pinfold_client::{Client, Error, EventKind, Stat, WatchEvent};
use tokio::time::Instant;

use crate::base::bulk::window;
use crate::base::payload::encode;
use crate::base::znode::none_if_missing;
use crate::tasks::claim::hints::{HintAnswer, HintPlanner};
use crate::tasks::claim::mailbox::{MailboxHead, Want};
use crate::tasks::layout::{Layout, QueueNode};
use crate::tasks::master::backlog::Backlog;

/// The maximum number of concurrent mailbox reads.
const MAX_READS: usize = 256;

/// The state of a dispatcher that follows the queue for the standbys.
pub(super) struct Scout {
    client: Client,
    layout: Layout,
    pub(super) planner: HintPlanner,
    /// The mailboxes that have changed since we read them.
    unread: BTreeSet<String>,
    writes: FuturesUnordered<BoxFuture<'static, (String, Result<Stat, Error>)>>,
}

impl Scout {
    pub(super) fn new(client: &Client, layout: &Layout) -> Scout {
        Scout {
            client: client.clone(),
            layout: layout.clone(),
            planner: HintPlanner::default(),
            unread: BTreeSet::new(),
            writes: FuturesUnordered::new(),
        }
    }

    /// Forgets all wants and hints, and lists the mailboxes.
    pub(super) async fn restart(&mut self) -> Result<(), Error> {
        *self = Scout::new(&self.client, &self.layout);
        let listed = none_if_missing(self.client.get_children(&self.layout.mailboxes()).await)?;
        self.unread.extend(listed.unwrap_or_default().0);
        Ok(())
    }

    /// Handles a watch event. `node` is the role of the event's znode.
    pub(super) fn on_event(
        &mut self,
        event: &WatchEvent,
        node: Option<&QueueNode>,
        backlog: &mut Backlog,
    ) {
        if let Some(QueueNode::Task(task)) = node {
            self.planner.forget_task(task);
        } else if let Some(mailbox) = self.layout.parse_mailbox(&event.path) {
            if event.kind == EventKind::Deleted {
                self.planner.on_mailbox_deleted(mailbox, backlog, Instant::now());
            } else {
                self.unread.insert(mailbox.to_owned());
            }
        }
    }

    /// Reads the mailboxes that have changed, and calls `on_want` for each new want.
    pub(super) async fn read_wants(
        &mut self,
        backlog: &mut Backlog,
        mut on_want: impl FnMut(&Want),
    ) -> Result<(), Error> {
        let unread = Vec::from_iter(std::mem::take(&mut self.unread));
        for mailboxes in unread.chunks(window(&self.client, MAX_READS)) {
            let reads = mailboxes.iter().map(|name| self.client.get(&self.layout.mailbox(name)));
            for (mailbox, read) in mailboxes.iter().zip(join_all(reads).await) {
                let Some((data, stat)) = none_if_missing(read)? else { continue };
                let head = MailboxHead::parse(&data);
                head.wants.iter().for_each(&mut on_want);
                self.planner.on_mailbox_read(mailbox, stat.version, head, backlog, Instant::now());
            }
        }
        Ok(())
    }

    /// Starts to write an answer.
    pub(super) fn send(&mut self, HintAnswer { mailbox, version, tasks }: HintAnswer) {
        let hints = tasks.iter().map(ToString::to_string).collect();
        let record = encode(&MailboxHead { wants: Vec::new(), hints }, b"");
        let written = self.client.set(&self.layout.mailbox(&mailbox), record, version);
        self.writes.push(Box::pin(async move { (mailbox, written.await) }));
    }

    /// Waits until an answer turns out to be undeliverable. This method is cancel safe.
    pub(super) async fn next(&mut self, backlog: &mut Backlog) -> Result<(), Error> {
        while let Some((mailbox, outcome)) = self.writes.next().await {
            match outcome {
                // The standby has changed its wants or has left.
                Err(error) if error.is(BadVersion) || error.is(NoNode) => {
                    self.planner.take_back(&mailbox, backlog, Instant::now());
                    return Ok(());
                }
                outcome => drop(outcome?),
            }
        }
        std::future::pending().await
    }
}
