//! The requests that set, check and remove watches.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use pinfold_proto::internal::EventData;
use pinfold_proto::{AddWatchMode, Stat, WatcherType};
use tokio::sync::oneshot;

use super::convert::{to_children, to_data, to_exists};
use crate::shared::{Call, Completion};
use crate::watches::channel::event_channel;
use crate::watches::watcher::Watcher;
use crate::watches::{Target, WatchKey};
use crate::{Client, Error, Pending, Request, Response, Watch};

/// Submits a request like [`Client::submit`], or like [`Client::submit_in_turn`] if `in_turn` is
/// set. `watcher` identifies the callback of a one-shot watch.
///
/// # Errors
/// Returns the same errors as [`Client::submit`].
pub fn submit_with_watcher(
    client: &Client,
    ticket: u64,
    request: Request,
    watcher: Option<Watcher>,
    in_turn: bool,
) -> Result<(), Error> {
    let call = client.sink_call(ticket, request, watcher.map(Box::new))?;
    if in_turn { client.shared().submit_in_turn(call) } else { client.shared().submit(call) }
}

/// Sets a recursive watch like [`Client::add_watch_with_data`], but asks only for the data of
/// sequential nodes.
pub fn watch_tree_with_sequential_data(
    client: &Client,
    path: &str,
) -> impl Future<Output = Result<Watch, Error>> + Send + use<> {
    let mode = AddWatchMode::PersistentRecursive;
    let request = Request::AddWatch { path: path.to_owned(), mode };
    let (pending, watch) =
        client.watch_with_data(request, |_| Some(()), Some(EventData::Sequential));
    async move { pending.await.map(|()| watch) }
}

impl Client {
    /// Returns the node's [`Stat`] like [`Client::exists`], and sets a one-shot watch. The watch is
    /// set even if the node does not exist.
    pub fn exists_watch(
        &self,
        path: &str,
    ) -> impl Future<Output = Result<(Option<Stat>, Watch), Error>> + Send + use<> {
        let request = Request::Exists { path: path.to_owned(), watch: true };
        let (pending, watch) = self.watch(request, to_exists);
        async move { Ok((pending.await?, watch)) }
    }

    /// Reads a node like [`Client::get`], and sets a one-shot watch on its data.
    pub fn get_watch(
        &self,
        path: &str,
    ) -> impl Future<Output = Result<(Bytes, Stat, Watch), Error>> + Send + use<> {
        let request = Request::GetData { path: path.to_owned(), watch: true };
        let (pending, watch) = self.watch(request, to_data);
        async move {
            let (data, stat) = pending.await?;
            Ok((data, stat, watch))
        }
    }

    /// Lists children like [`Client::get_children`], and sets a one-shot watch on the list.
    pub fn get_children_watch(
        &self,
        path: &str,
    ) -> impl Future<Output = Result<(Vec<String>, Stat, Watch), Error>> + Send + use<> {
        let request = Request::GetChildren { path: path.to_owned(), watch: true };
        let (pending, watch) = self.watch(request, to_children);
        async move {
            let (names, stat) = pending.await?;
            Ok((names, stat, watch))
        }
    }

    /// Sets a persistent watch on a path. The node does not need to exist.
    ///
    /// As with other ZooKeeper clients, a persistent watch does not report changes made while the
    /// client was disconnected. Read the node again after the session has been
    /// [`crate::SessionState::Suspended`].
    pub fn add_watch(
        &self,
        path: &str,
        mode: AddWatchMode,
    ) -> impl Future<Output = Result<Watch, Error>> + Send + use<> {
        let request = Request::AddWatch { path: path.to_owned(), mode };
        let (pending, watch) = self.watch(request, |_| Some(()));
        async move {
            pending.await?;
            Ok(watch)
        }
    }

    /// Checks that this connection has a watch of type `kind` on the node. Fails with `NO_WATCHER`
    /// if there is no such watch.
    pub fn check_watches(&self, path: &str, kind: WatcherType) -> Pending<()> {
        self.submit_future(Request::CheckWatches { path: path.to_owned(), kind }, |_| Some(()))
    }

    /// Removes all of this client's watches of type `kind` from the node.
    ///
    /// Each removed watch receives a final event for which [`crate::EventKind::is_removal`] returns
    /// `true`. Fails with `NO_WATCHER` if there is no such watch.
    pub fn remove_all_watches(&self, path: &str, kind: WatcherType) -> Pending<()> {
        self.submit_future(Request::RemoveAllWatches { path: path.to_owned(), kind }, |_| Some(()))
    }

    /// Submits a request that sets a watch. If the request fails, the watch yields no events.
    fn watch<T>(
        &self,
        request: Request,
        convert: fn(Response) -> Option<T>,
    ) -> (Pending<T>, Watch) {
        self.watch_with_data(request, convert, None)
    }

    fn watch_with_data<T>(
        &self,
        request: Request,
        convert: fn(Response) -> Option<T>,
        event_data: Option<EventData>,
    ) -> (Pending<T>, Watch) {
        let shared = self.shared().into_owned();
        let id = shared.next_watch();
        let (events, event_receiver) = event_channel(event_data, self.auto_renew);
        let (sender, receiver) = oneshot::channel();
        let watch = Some(Target::Channel(id, events));
        let call = Call { watch, ..self.call(request, Completion::Future(sender)) };
        let pending = match shared.submit(call) {
            Ok(()) => Pending::waiting(receiver, convert),
            Err(error) => Pending::rejected(error, convert),
        };
        let chain = if self.auto_renew { Arc::downgrade(&self.chain) } else { Weak::new() };
        let key = WatchKey::Channel(id);
        (pending, Watch { receiver: event_receiver, shared, chain, key })
    }
}

/// Watches whose events carry the data of a created node, which saves the read that would follow.
#[doc(hidden)]
impl Client {
    /// Sets a persistent watch like [`Client::add_watch`], for use with [`Watch::next_with_data`].
    ///
    /// The caller must read any data that an event lacks. Only Pinfold sends data, only for small
    /// nodes, and only on the connection that has set the watch.
    pub fn add_watch_with_data(
        &self,
        path: &str,
        mode: AddWatchMode,
    ) -> impl Future<Output = Result<Watch, Error>> + Send + use<> {
        let request = Request::AddWatch { path: path.to_owned(), mode };
        let (pending, watch) = self.watch_with_data(request, |_| Some(()), Some(EventData::All));
        async move { pending.await.map(|()| watch) }
    }

    /// Sets a one-shot watch like [`Client::exists_watch`], whose event can carry data like those
    /// of [`Client::add_watch_with_data`].
    pub fn exists_watch_with_data(
        &self,
        path: &str,
    ) -> impl Future<Output = Result<(Option<Stat>, Watch), Error>> + Send + use<> {
        let request = Request::Exists { path: path.to_owned(), watch: true };
        let (pending, watch) = self.watch_with_data(request, to_exists, Some(EventData::All));
        async move { Ok((pending.await?, watch)) }
    }
}
