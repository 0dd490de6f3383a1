//! Holds a master's actions back while its requests are at their limit or it reads the queue's ACL.

use std::collections::VecDeque;

use futures::future::BoxFuture;
use pinfold_client::{Client, Error};

use crate::tasks::layout::Layout;
use crate::tasks::master::scheduler::Action;

/// The actions that have not been sent yet, oldest first.
pub(super) struct Unsent<'a> {
    client: &'a Client,
    layout: &'a Layout,
    actions: VecDeque<Action>,
    acl_read: Option<BoxFuture<'a, Result<(), Error>>>,
    /// Whether the ACL has just been read. That of a deleted queue is stale again at once.
    has_read_acl: bool,
}

impl<'a> Unsent<'a> {
    pub(super) fn new(client: &'a Client, layout: &'a Layout) -> Unsent<'a> {
        Unsent { client, layout, actions: VecDeque::new(), acl_read: None, has_read_acl: false }
    }

    pub(super) fn push(&mut self, action: Action) {
        self.actions.push_back(action);
    }

    /// Removes up to `room` actions, or none until [`Unsent::read_acl`] has completed.
    pub(super) fn take(&mut self, room: usize) -> impl Iterator<Item = Action> {
        let count = room.min(self.actions.len());
        let needs_acl = !std::mem::take(&mut self.has_read_acl) && count > 0;
        if needs_acl && self.acl_read.is_none() && self.layout.is_acl_stale(self.client) {
            self.acl_read = Some(Box::pin(self.layout.inherit_acl(self.client)));
        }
        self.actions.drain(..if self.acl_read.is_none() { count } else { 0 })
    }

    /// Reads the queue's ACL. Returns `None` if no action waits for it. This method is cancel safe.
    pub(super) async fn read_acl(&mut self) -> Option<Result<(), Error>> {
        let outcome = self.acl_read.as_mut()?.await;
        (self.acl_read, self.has_read_acl) = (None, true);
        Some(outcome)
    }
}
