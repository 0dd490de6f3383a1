//! Follows the owners of a partitioner's items, for a process that need not be a member.
//!
//! One cache follows the members and another the claims, so a change costs only the reads of the
//! znodes that have changed. Any other znodes under the partitioner's path are not read.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::try_join;
use pinfold_client::{Client, Error, SessionState};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::{CLAIMS, MEMBERS, claim_owner};
use crate::base::retry::Backoff;
use crate::base::session::log_stopped;
use crate::base::znode::reject_root;
use crate::data::cache::{CacheEvent, CachedNode, TreeCache, wait_until_loaded};
use crate::data::group::split;
use crate::data::view::{MAX_RETRY_DELAY, check_watched_path, wait_for_spoiled_callback};

/// The pause between two tables, for each item in the first of them. A join moves many items one by
/// one, and without the pause a consumer would spend all of that time on converting tables.
const PAUSE_PER_ITEM: Duration = Duration::from_micros(25);

/// The member that owns an item of a [`Partitioner`](crate::Partitioner).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Owner {
    /// The ID of the member.
    pub id: String,
    /// The [data](crate::PartitionerBuilder::data) that the member has published.
    pub data: Bytes,
    /// The fencing token of the member's hold on the item.
    pub token: i64,
}

/// The successive tables of a partitioner's owners.
#[derive(Debug)]
pub struct OwnersView {
    client: Client,
    path: String,
    members: Children<Bytes>,
    /// The ID of each claim's member. The fences are children too, but name no member.
    claims: Children<String>,
    /// The first table, until it has been returned.
    first: Option<BTreeMap<String, Owner>>,
    /// Has a new value if the connection has been lost since the latest table.
    states: watch::Receiver<SessionState>,
    /// Whether another table is due.
    is_stale: bool,
    /// The earliest time for the next table.
    paused_until: Instant,
    /// Slows down a callback that itself breaks the connection each time.
    repeats: Backoff,
    error: Option<Error>,
}

impl OwnersView {
    /// Starts following the partitioner at `path`, and waits for the first table.
    ///
    /// # Errors
    /// Returns the errors of [`crate::watch_owners`].
    pub async fn start(client: &Client, path: &str) -> Result<OwnersView, Error> {
        check_watched_path(path)?;
        reject_root(path)?;
        let client = client.living();
        let members = Children::load(&client, format!("{path}/{MEMBERS}"), |node| split(node).1);
        let claims =
            Children::load(&client, format!("{path}/{CLAIMS}"), |node| claim_owner(&node.data));
        let (members, claims) = try_join(members, claims).await?;

        let mut view = OwnersView {
            states: client.states(),
            client,
            path: path.to_owned(),
            members,
            claims,
            first: None,
            is_stale: false,
            paused_until: Instant::now(),
            repeats: Backoff::new(),
            error: None,
        };
        view.first = Some(view.take_table());
        Ok(view)
    }

    /// Waits until a member or a claim has changed since the last call, and returns the owner of
    /// each owned item. Also returns if a lost connection may have failed the work on the last
    /// table. This method is cancel safe.
    ///
    /// # Errors
    /// Returns an error if a read is rejected or the client is closed.
    pub async fn next(&mut self) -> Result<BTreeMap<String, Owner>, Error> {
        if let Some(first) = self.first.take() {
            return Ok(first);
        }
        self.next_change().await.inspect_err(|error| {
            log_stopped("the watch", &self.path, error);
            self.error = Some(error.clone());
        })
    }

    /// Returns the error with which [`OwnersView::next`] has failed, if it has.
    pub fn error(&self) -> Option<Error> {
        self.error.clone()
    }

    async fn next_change(&mut self) -> Result<BTreeMap<String, Owner>, Error> {
        if !self.is_stale {
            self.wait_until_stale().await?;
        }
        sleep_until(self.paused_until).await;
        self.wait_for_server().await?;
        Ok(self.take_table())
    }

    async fn wait_until_stale(&mut self) -> Result<(), Error> {
        let is_repeat = tokio::select! {
            biased;
            () = wait_for_spoiled_callback(&self.client, &mut self.states) => Ok(true),
            changed = self.members.changed() => changed.map(|()| false),
            changed = self.claims.changed() => changed.map(|()| false),
        }?;
        self.is_stale = true;
        if is_repeat {
            self.repeats.wait().await;
        } else {
            self.repeats.reset();
        }
        Ok(())
    }

    /// Makes one round trip, in a new session if necessary. As with the other watches, a callback
    /// then starts only while a server answers.
    async fn wait_for_server(&mut self) -> Result<(), Error> {
        let mut backoff = Backoff::with_max_delay(MAX_RETRY_DELAY);
        while let Err(error) = self.client.exists(&self.claims.parent).await {
            backoff.retry_across_sessions(&mut self.client, error).await?;
        }
        Ok(())
    }

    /// Applies all known changes, and returns the table that results.
    fn take_table(&mut self) -> BTreeMap<String, Owner> {
        self.claims.catch_up();
        self.members.catch_up();
        let claims = self.claims.by_name.iter();
        let owners = claims.filter_map(|(item, claim)| Some((item.clone(), self.owner(claim)?)));
        let table: BTreeMap<_, _> = owners.collect();

        let items = u32::try_from(table.len()).unwrap_or(u32::MAX);
        self.paused_until = Instant::now() + PAUSE_PER_ITEM * items;
        self.is_stale = false;
        self.states = self.client.states();
        table
    }

    /// Returns the owner of `claim`, unless the member that made it has left. A replacement with
    /// the same ID has another session, or has joined after the claim was made.
    fn owner(&self, claim: &Child<String>) -> Option<Owner> {
        let member = self.members.by_name.get(&claim.content)?;
        let has_claimed = member.session == claim.session && member.czxid < claim.czxid;
        has_claimed.then(|| Owner {
            id: claim.content.clone(),
            data: member.content.clone(),
            token: claim.czxid,
        })
    }
}

/// The children of one znode, each parsed once.
#[derive(Debug)]
struct Children<T> {
    cache: TreeCache,
    parent: String,
    parse: fn(&CachedNode) -> T,
    by_name: BTreeMap<String, Child<T>>,
}

#[derive(Debug)]
struct Child<T> {
    content: T,
    /// The ID of the session that owns the znode.
    session: i64,
    czxid: i64,
}

impl<T> Children<T> {
    async fn load(
        client: &Client,
        parent: String,
        parse: fn(&CachedNode) -> T,
    ) -> Result<Children<T>, Error> {
        let cache = TreeCache::start(client.clone(), &parent, Some(1))?;
        wait_until_loaded(&cache, client).await?;
        Ok(Children { cache, parent, parse, by_name: BTreeMap::new() })
    }

    /// Waits for a change of a child, and applies it. This method is cancel safe.
    async fn changed(&mut self) -> Result<(), Error> {
        while let Some(event) = self.cache.next().await {
            if self.apply(&event) {
                return Ok(());
            }
        }
        self.cache.error().map_or(Ok(()), Err)
    }

    /// Applies the changes that the cache already has.
    fn catch_up(&mut self) {
        while let Some(Some(event)) = self.cache.next().now_or_never() {
            self.apply(&event);
        }
    }

    /// Returns `false` if `event` does not concern a child.
    fn apply(&mut self, event: &CacheEvent) -> bool {
        let (path, node) = match event {
            CacheEvent::Added { path, node } | CacheEvent::Changed { path, node } => {
                (path, Some(node))
            }
            CacheEvent::Removed { path } => (path, None),
            CacheEvent::Initialized => return false,
        };
        let Some(name) = path[self.parent.len()..].strip_prefix('/') else { return false };
        if let Some(node @ CachedNode { stat, .. }) = node {
            let content = (self.parse)(node);
            let child = Child { content, session: stat.ephemeral_owner, czxid: stat.czxid };
            self.by_name.insert(name.to_owned(), child);
        } else {
            self.by_name.remove(name);
        }
        true
    }
}
