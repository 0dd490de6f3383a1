//! The election of the scout, which is the dispatcher that owns the znode `scout`.
//!
//! A scout only gives hints, so two scouts at once are harmless. A standby can therefore replace a
//! frozen scout without waiting for its session to end. The standbys take turns to challenge the
//! scout while tasks are waiting. A challenge makes the znode's version odd, and the scout responds
//! by making it even again.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NodeExists};
use pinfold_client::{Acl, Client, CreateMode, Error, MultiOp, Watch};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::base::retry::retry_on_disconnect;
use crate::base::session::{invalid_argument, unique_id};
use crate::base::znode::{delete_if_czxid, none_if_missing};
use crate::tasks::claim::crowd::random;
use crate::tasks::layout::Layout;

/// The average time between two checks of the scout, by all standbys together.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The time that a scout has to respond to a challenge.
const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether the dispatcher is the scout, or `None` until that is known.
type SeatState = Option<Result<bool, Error>>;

/// A dispatcher's candidacy. Dropping it vacates the seat in the background.
///
/// The candidacy has a task of its own, so that a scout also responds to challenges while it reads
/// a long queue.
pub(super) struct Seat(watch::Receiver<SeatState>);

impl Seat {
    pub(super) fn contend(client: &Client, layout: &Layout) -> Seat {
        let (state, receiver) = watch::channel(None);
        let (path, id) = (layout.scout(), unique_id(client).into());
        let (client, layout) = (client.clone(), layout.clone());
        tokio::spawn(SeatContender { client, layout, path, id, state }.run());
        Seat(receiver)
    }

    /// Returns `true` if this dispatcher is the scout. The first call waits for the election.
    ///
    /// # Errors
    /// Returns an error if the session has ended or the server has rejected a request.
    pub(super) async fn is_held(&mut self) -> Result<bool, Error> {
        // The channel only closes without a state if the runtime shuts down.
        let state = self.0.wait_for(Option::is_some).await.ok().and_then(|state| state.clone());
        state.unwrap_or(Ok(false))
    }

    /// Waits until [`Seat::is_held`] has a new answer. This method is cancel safe.
    pub(super) async fn changed(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending().await
        }
    }
}

struct SeatContender {
    client: Client,
    layout: Layout,
    path: String,
    /// The data of the znode while this contender owns it.
    id: Bytes,
    state: watch::Sender<SeatState>,
}

impl SeatContender {
    async fn run(self) {
        tokio::select! {
            biased;
            () = self.state.closed() => {}
            error = self.contend() => drop(self.state.send(Some(Err(error)))),
        }
        if let Err(error) = retry_on_disconnect(&self.client, || self.vacate()).await {
            tracing::debug!(%error, "cannot vacate the scout's seat; a standby will take it over");
        }
    }

    async fn contend(&self) -> Error {
        loop {
            if let Err(error) = retry_on_disconnect(&self.client, || self.take_turn()).await {
                return error;
            }
        }
    }

    /// Acts on the current state of the znode, and returns when that state may have changed.
    async fn take_turn(&self) -> Result<(), Error> {
        // Unlike a data watch, a child watch ignores challenges. It only fires on deletion.
        let outcome = match none_if_missing(self.client.get_children_watch(&self.path).await)? {
            None => self.client.multi(vec![self.create_op()]).await.map(drop),
            Some((_, _, deleted)) => none_if_missing(self.follow(deleted).await).map(drop),
        };
        match outcome {
            // Another contender has changed the znode first.
            Err(error) if error.is(NodeExists) || error.is(BadVersion) => Ok(()),
            outcome => outcome,
        }
    }

    /// Acts as the scout or as a standby until the znode is deleted.
    async fn follow(&self, mut deleted: Watch) -> Result<(), Error> {
        let (owner, stat) = self.client.get(&self.path).await?;
        // The application may keep a znode of its own here, which we must not replace.
        if stat.ephemeral_owner == 0 {
            let message = "the znode is persistent, but a scout's znode must be ephemeral";
            return Err(invalid_argument(message).with_path(&self.path));
        }
        let is_held = owner == self.id;
        self.state.send_if_modified(
            |state| !matches!(state.replace(Ok(is_held)), Some(Ok(before)) if before == is_held),
        );
        tokio::select! {
            biased;
            _ = deleted.next() => Ok(()),
            outcome = self.respond(), if is_held => outcome,
            outcome = self.challenge(), if !is_held => outcome,
        }
    }

    /// Responds to challenges until the znode belongs to another contender.
    async fn respond(&self) -> Result<(), Error> {
        loop {
            let (owner, stat, mut watch) = self.client.get_watch(&self.path).await?;
            if owner != self.id {
                return Ok(());
            }
            if stat.version % 2 != 0 {
                self.client.set(&self.path, owner, stat.version).await?;
            }
            watch.next().await;
        }
    }

    /// Checks the scout from time to time, and replaces it if it does not respond.
    async fn challenge(&self) -> Result<(), Error> {
        let (client, path) = (&self.client, &self.path);
        loop {
            let standbys = self.count_children(&self.layout.mailboxes()).await?.max(1);
            // The delay can be short, so that one of the standbys soon checks a new scout.
            let percent = 1 + random(client) as u32 % 200;
            sleep(CHECK_INTERVAL * standbys * percent / 100).await;
            if self.count_children(&self.layout.tasks()).await? == 0 {
                continue;
            }
            let (owner, mut stat) = client.get(path).await?;
            if stat.version % 2 == 0 {
                stat = client.set(path, owner, stat.version).await?;
            }
            sleep(CHALLENGE_TIMEOUT).await;
            if client.exists(path).await?.is_some_and(|now| now.mzxid == stat.mzxid) {
                let delete = MultiOp::Delete { path: path.clone(), version: stat.version };
                client.multi(vec![delete, self.create_op()]).await?;
                tracing::info!(path, "replaced a scout that did not respond");
                return Ok(());
            }
        }
    }

    async fn count_children(&self, path: &str) -> Result<u32, Error> {
        Ok(self.client.exists(path).await?.map_or(0, |stat| stat.num_children.unsigned_abs()))
    }

    fn create_op(&self) -> MultiOp {
        MultiOp::create(&self.path, self.id.clone(), CreateMode::Ephemeral, &Acl::client_default())
    }

    async fn vacate(&self) -> Result<(), Error> {
        // A create whose reply was lost may still be in flight until the `sync` completes.
        self.client.sync(&self.path).await?;
        match none_if_missing(self.client.get(&self.path).await)? {
            Some((owner, stat)) if owner == self.id => {
                delete_if_czxid(&self.client, &self.path, stat.czxid).await
            }
            _ => Ok(()),
        }
    }
}
