//! The listings of a lock queue, which the contenders of one session share.
//!
//! The server answers in order, so a heartbeat waits behind every listing that is in flight. If
//! each of thousands of contenders listed the queue itself, the session would lose its holds. Only
//! a few listings of a queue are therefore in flight, and all further callers share the next one.
//!
//! A listing is always sent after the call that receives it. It shows the caller's earlier writes,
//! and is as recent as one that the caller had sent itself.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, Weak};

use futures::future::{BoxFuture, FutureExt, Shared, WeakShared};
use pinfold_client::{Client, Error, Stat};
use pinfold_system::internal::lock;

use crate::lock::naming::{Naming, Ranked};

/// The number of listings of one queue that can be in flight before callers have to share one.
const MAX_IN_FLIGHT: usize = 4;

/// The number of children from which a listing costs more than a further request.
const LONG_QUEUE: i32 = 64;

/// Twice the number of contenders that have left a queue, as a counter that wraps.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Departures(u32);

impl Departures {
    pub(super) fn of(parent: &Stat) -> Departures {
        // `cversion` is the sum of the creates and the deletes, and `num_children` their
        // difference.
        Departures(parent.cversion.wrapping_sub(parent.num_children) as u32)
    }

    /// Returns the number of contenders that have left since `earlier`.
    pub(super) fn since(self, earlier: Departures) -> usize {
        self.0.wrapping_sub(earlier.0) as usize / 2
    }
}

/// The children of a queue's parent at one time.
#[derive(Debug)]
pub(super) struct Listing {
    /// The contenders of the queue's own scheme, in queue order.
    pub(super) ranked: Vec<Ranked<String>>,
    /// The names of all other children.
    pub(super) others: Vec<String>,
    pub(super) parent: Stat,
}

impl Listing {
    pub(super) fn new(naming: Naming, names: Vec<String>, parent: Stat) -> Listing {
        let mut ranked = Vec::with_capacity(names.len());
        let mut others = Vec::new();
        for name in names {
            match naming.parse(name) {
                Ok(entry) => ranked.push(entry),
                Err(name) => others.push(name),
            }
        }
        ranked.sort_unstable();
        Listing { ranked, others, parent }
    }
}

type Reply = BoxFuture<'static, Result<Arc<Listing>, Error>>;

/// A listing that has been requested. Any of its callers drives it for all of them.
pub(super) type PendingListing = Shared<Reply>;

/// The queues in which a session has contenders, by path and scheme.
#[derive(Debug, Default)]
struct Queues(Mutex<HashMap<(String, Naming), Weak<Listings>>>);

/// The source of the listings of one queue in one session.
#[derive(Debug)]
pub(super) struct Listings {
    key: (String, Naming),
    queues: Arc<Queues>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The listings that may be in flight, oldest first.
    sent: VecDeque<PendingListing>,
    /// The listing that waits for the oldest of `sent`. It ends with its last caller.
    next: Option<WeakShared<Reply>>,
    /// Whether the latest listing that has arrived had at least [`LONG_QUEUE`] children.
    is_long: bool,
    /// The name of this session's last exclusive contender in the queue.
    last_exclusive: Option<Ranked<String>>,
}

impl State {
    /// Forgets the listings that have arrived.
    fn discard_answered(&mut self) {
        while let Some(reply) = self.sent.front().cloned().and_then(FutureExt::now_or_never) {
            self.is_long = reply.is_ok_and(|listing| listing.parent.num_children >= LONG_QUEUE);
            self.sent.pop_front();
        }
    }
}

impl Listings {
    /// Returns the listings of the queue at `path` in the session of `client`.
    pub(super) fn of(client: &Client, path: &str, mut naming: Naming) -> Arc<Listings> {
        // The candidates of every priority read the same queue.
        naming.priority = naming.priority.and(Some(0));
        let key = (path.to_owned(), naming);
        let queues = client.session_local::<Queues>();
        let mut by_key = lock(&queues.0);
        if let Some(listings) = by_key.get(&key).and_then(Weak::upgrade) {
            return listings;
        }
        let state = Mutex::default();
        let listings = Arc::new(Listings { key: key.clone(), queues: queues.clone(), state });
        by_key.insert(key, Arc::downgrade(&listings));
        listings
    }

    /// Lists the queue after the requests that `client` has sent so far.
    pub(super) fn request(self: &Arc<Self>, client: &Client) -> PendingListing {
        let mut state = lock(&self.state);
        if let Some(next) = state.next.as_ref().and_then(WeakShared::upgrade) {
            return next;
        }
        state.discard_answered();
        if state.sent.len() < MAX_IN_FLIGHT {
            return self.send(&mut state, client);
        }

        let oldest = state.sent[0].clone();
        let listings = self.clone();
        let client = client.clone();
        let next = async move {
            drop(oldest.await);
            let sent = {
                let mut state = lock(&listings.state);
                // A later caller must not receive a listing that was sent before its call.
                state.next = None;
                state.discard_answered();
                listings.send(&mut state, &client)
            };
            sent.await
        };
        let next = next.boxed().shared();
        state.next = next.downgrade();
        next
    }

    fn send(&self, state: &mut State, client: &Client) -> PendingListing {
        let (path, naming) = (&self.key.0, self.key.1);
        let parse = move |(names, parent)| Arc::new(Listing::new(naming, names, parent));
        let sent = client.get_children(path).map(move |reply| reply.map(parse)).boxed().shared();
        state.sent.push_back(sent.clone());
        sent
    }

    /// Returns `true` if the queue is long, and this session has an exclusive contender in it. A
    /// new contender can then wait for that one without a listing.
    pub(super) fn has_long_wait(&self) -> bool {
        let mut state = lock(&self.state);
        state.discard_answered();
        state.is_long && state.last_exclusive.is_some()
    }

    /// Records a new contender of this session. Returns the name of an exclusive contender of this
    /// session that is ahead of it, if one is known.
    pub(super) fn join(&self, entry: Ranked<String>) -> Option<String> {
        let last = &mut lock(&self.state).last_exclusive;
        if last.as_ref().is_some_and(|last| *last > entry) {
            return None;
        }
        let ahead = if entry.is_shared { last.clone() } else { last.replace(entry) };
        ahead.map(|ahead| ahead.name)
    }

    /// Records that the contender `name` is leaving the queue.
    pub(super) fn leave(&self, name: &str) {
        lock(&self.state).last_exclusive.take_if(|last| last.name == name);
    }
}

impl Drop for Listings {
    fn drop(&mut self) {
        let mut by_key = lock(&self.queues.0);
        // A new contender may already have replaced the entry.
        if by_key.get(&self.key).is_some_and(|listings| listings.strong_count() == 0) {
            by_key.remove(&self.key);
        }
    }
}
