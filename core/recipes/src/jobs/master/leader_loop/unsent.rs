//! Holds a master's actions back while its requests are at their limit or it reads the queue's ACL.

use std::collections::VecDeque;

use futures::future::BoxFuture;
use pinfold_client::{Client, Error};

use crate::jobs::layout::{Creator, Layout};
use crate::jobs::master::scheduler::Action;

/// The actions that have not been sent yet, oldest first.
pub(super) struct Unsent<'a> {
    client: &'a Client,
    layout: &'a Layout,
    actions: VecDeque<Action>,
    acl_read: Option<BoxFuture<'a, Result<Creator, Error>>>,
    /// The result of a read that has just ended. The ACL of a deleted queue is stale again at once.
    creator: Option<Creator>,
}

impl<'a> Unsent<'a> {
    pub(super) fn new(client: &'a Client, layout: &'a Layout) -> Unsent<'a> {
        Unsent { client, layout, actions: VecDeque::new(), acl_read: None, creator: None }
    }

    pub(super) fn push(&mut self, action: Action) {
        self.actions.push_back(action);
    }

    pub(super) fn has_assignments(&self) -> bool {
        self.actions.iter().any(|action| matches!(action, Action::Assign { .. }))
    }

    /// Passes up to `room` actions to `send`, or none until [`Unsent::read_acl`] has completed.
    pub(super) fn send(&mut self, room: usize, mut send: impl FnMut(&Creator, Action)) {
        let just_read = self.creator.take();
        let count = room.min(self.actions.len());
        if count == 0 || self.acl_read.is_some() {
            return;
        }
        match just_read.or_else(|| self.layout.try_creator(self.client)) {
            Some(creator) => {
                for action in self.actions.drain(..count) {
                    send(&creator, action);
                }
            }
            None => self.acl_read = Some(Box::pin(self.layout.creator(self.client))),
        }
    }

    /// Reads the queue's ACL. Returns `None` if no action waits for it. This method is cancel safe.
    pub(super) async fn read_acl(&mut self) -> Option<Result<(), Error>> {
        let outcome = self.acl_read.as_mut()?.await;
        self.acl_read = None;
        Some(outcome.map(|creator| self.creator = Some(creator)))
    }
}
