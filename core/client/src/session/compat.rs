//! Adapts watches and responses to older versions of Apache ZooKeeper.
//!
//! Servers before 3.6 have no persistent watches, so the client emulates them with one-shot
//! watches. Versions 3.6 to 3.8 keep only one watch per path, so the client merges its watches.

use std::mem;

use pinfold_proto::records::{SetWatches, SetWatches2};
use pinfold_proto::{AddWatchMode, EventType, OpCode, WatcherType, XID_SET_WATCHES};

use super::Session;
use super::connection::{Connection, Disconnect, WRITE_HIGH_WATER};
use super::in_flight::{PendingRequest, PendingWatch, Removal};
use crate::shared::Completion;
use crate::watches::emulated::{Aspect, MAX_NODES, Notice, Probe, ProbeResult, Root};
use crate::watches::merged::MergedWatches;
use crate::watches::{Change, WatchKind};
use crate::wire::created::{self, Creation};
use crate::wire::{self, ReplyKind};
use crate::{Error, ErrorCode, EventKind, MultiResult, Request, Response, hosts};

/// How a request that sets a watch must be sent to the connected server.
pub(super) struct WatchAdaptation {
    /// The request to send instead, or `None` if the original needs no change.
    pub(super) adapted: Option<Request>,
    /// This is `false` if the request starts an emulated watch, which must first load its znodes.
    pub(super) is_ready: bool,
}

impl Session {
    /// Restores all of the session's watches on a new connection.
    ///
    /// The requests carry the last zxid that the session has seen, so that the server can fire the
    /// one-shot watches whose nodes have changed since then.
    pub(super) fn restore_watches(&mut self, connection: &mut Connection) {
        // The merged watches describe the previous server, whose version may have been different.
        self.watches.merged = MergedWatches::default();
        for mut batch in self.watches.restore_requests(self.last_zxid) {
            self.adapt_restored_watches(connection, &mut batch);
            let out = &mut connection.out;
            if connection.server_version.supports(OpCode::SetWatches2) {
                wire::put(out, XID_SET_WATCHES, OpCode::SetWatches2, &batch);
            } else {
                let SetWatches2 { relative_zxid, data, exist, child, .. } = batch;
                let batch = SetWatches { relative_zxid, data, exist, child };
                wire::put(out, XID_SET_WATCHES, OpCode::SetWatches, &batch);
            }
        }
    }

    /// Emulates or merges the persistent watches of `batch`, if the server requires that. Emulated
    /// watches are removed from the batch.
    fn adapt_restored_watches(&mut self, connection: &mut Connection, batch: &mut SetWatches2) {
        let persistent = [
            (AddWatchMode::Persistent, &mut batch.persistent),
            (AddWatchMode::PersistentRecursive, &mut batch.persistent_recursive),
        ];
        let server_version = connection.server_version;
        for (mode, paths) in persistent {
            if !server_version.supports(OpCode::SetWatches2) {
                for path in mem::take(paths) {
                    connection.emulated.add(mode, &path.into());
                }
            } else if !server_version.has_independent_watches() {
                for path in paths {
                    let path = path.as_str().into();
                    self.watches.merged.add_sent(&path, mode);
                    self.watches.merged.add_acked(&path, mode);
                }
            }
        }
    }

    /// Adapts a watch request for an older server, where a new watch could replace an existing
    /// watch.
    pub(super) fn adapt_watch_request(
        &mut self,
        connection: &mut Connection,
        pending: &mut PendingRequest,
        request: &Request,
    ) -> WatchAdaptation {
        let Some(PendingWatch { path, .. }) = &pending.watch else {
            return WatchAdaptation { adapted: None, is_ready: true };
        };
        let server_version = connection.server_version;
        let mut adapted = None;
        match request {
            _ if server_version.has_independent_watches() => {}
            Request::AddWatch { mode, .. } if !server_version.supports(OpCode::AddWatch) => {
                if connection.emulated.add(*mode, path) {
                    return WatchAdaptation { adapted: None, is_ready: false };
                }
                pending.local = Some(Ok(Response::Done));
            }
            Request::AddWatch { path: caller_path, mode } => {
                let mode = self.watches.merged.add_sent(path, *mode);
                adapted = Some(Request::AddWatch { path: caller_path.clone(), mode });
            }
            _ if self.watches.merged.contains(path) => adapted = request.without_watch(),
            _ => {}
        }
        WatchAdaptation { adapted, is_ready: true }
    }

    /// Returns the type of watch to remove from the server. This method is called after the client
    /// has removed one of its own watches from `path`.
    ///
    /// Returns `None` if other client watches still depend on the server's watch, or if the server
    /// does not support the removal. Leaving a watch on the server is harmless, because the client
    /// ignores events that have no matching watch.
    pub(super) fn release_server_watch(
        &mut self,
        connection: &mut Connection,
        kind: WatcherType,
        path: &str,
    ) -> Option<WatcherType> {
        let server_version = connection.server_version;
        if self.watches.merged.contains(path) {
            if self.watches.is_active(WatcherType::Any, path) {
                return None;
            }
            self.watches.merged.remove_sent(path);
            return Some(WatcherType::Any);
        }
        if !server_version.supports(OpCode::AddWatch) {
            for mode in [AddWatchMode::Persistent, AddWatchMode::PersistentRecursive] {
                if !self.watches.is_active(WatchKind::of(mode).watcher_type(), path) {
                    connection.emulated.remove(mode, path);
                }
            }
        }
        let is_needed = self.watches.is_active(kind, path) || connection.emulated.covers(path);
        (server_version.can_remove(kind) && !is_needed).then_some(kind)
    }

    /// Encodes the queued probes until the write buffer is full. A probe is a read that the client
    /// sends on behalf of an emulated watch.
    pub(super) fn send_probes(&mut self, connection: &mut Connection) {
        while connection.out.len() < WRITE_HIGH_WATER
            && let Some(probe) = connection.emulated.next_probe()
        {
            let (op, kind) = match probe.aspect {
                Aspect::Node => (OpCode::Exists, ReplyKind::Exists),
                Aspect::Children => (OpCode::GetChildren2, ReplyKind::Children),
            };
            let offset = connection.next_offset();
            let mut pending = PendingRequest::new(
                self.xid(),
                Completion::Discard,
                offset,
                self.shared.clock.send_time(),
            );
            wire::put(&mut connection.out, pending.xid, op, &(&*probe.path, true));
            pending.kind = kind;
            pending.probe = Some(probe);
            connection.in_flight.push_back(pending);
        }
    }

    /// Forwards a probe's response to the emulated watches.
    pub(super) fn on_probe_response(
        &mut self,
        connection: &mut Connection,
        probe: &Probe,
        result: Result<Response, Error>,
    ) {
        let outcome = match result {
            Ok(Response::Exists(Some(stat))) => ProbeResult::Node(stat),
            Ok(Response::Children { names, stat }) => ProbeResult::Children(names, stat),
            _ => ProbeResult::Missing,
        };
        connection.emulated.on_response(probe, outcome);
        self.process_notices(connection);
    }

    /// Passes an event from a one-shot watch to the emulated watches.
    pub(super) fn on_emulated_event(
        &mut self,
        connection: &mut Connection,
        kind: EventType,
        path: &str,
    ) {
        connection.emulated.on_event(kind, path);
        self.process_notices(connection);
    }

    fn process_notices(&mut self, connection: &mut Connection) {
        while let Some((Root { mode, path: root, .. }, notice)) = connection.emulated.next_notice()
        {
            let kind = WatchKind::of(mode);
            let is_match = |pending: &mut PendingRequest| {
                pending.watch.as_ref().is_some_and(|watch| watch.kind == kind && watch.path == root)
            };
            match notice {
                Notice::Event(event, path) => self.notify_emulated(kind, &root, event, &path),
                Notice::Loaded => {
                    if let Some(pending) = connection.loading_watch.take_if(is_match) {
                        self.finish(pending, Ok(Response::Done));
                    }
                }
                Notice::TooMany => {
                    self.abort_watch(connection.loading_watch.take_if(is_match), kind, &root)
                }
            }
        }
    }

    /// Aborts an emulated watch that covers too many znodes. If the watch is still loading, its
    /// request fails. Otherwise, the watch is removed.
    fn abort_watch(&mut self, loading: Option<PendingRequest>, kind: WatchKind, root: &str) {
        let message = format!(
            "the watch covers more than {MAX_NODES} znodes, which requires a server with \
             persistent watches (Apache ZooKeeper 3.6 or later)"
        );
        let caller_path = hosts::to_caller(&self.shared.config.hosts.chroot, root.to_owned());
        match loading {
            Some(pending) => {
                let error = Error::new(ErrorCode::QuotaExceeded, message).with_path(caller_path);
                self.finish(pending, Err(error));
            }
            None => {
                tracing::warn!(path = caller_path, "removing a watch: {message}");
                self.watches.remove_all(kind.watcher_type(), root, &caller_path);
            }
        }
    }

    fn notify_emulated(&mut self, kind: WatchKind, root: &str, event: EventKind, path: &str) {
        let path = hosts::caller_path(&self.shared.config.hosts.chroot, path);
        self.watches.notify(kind, root, Change { kind: event, path, zxid: -1, data: None });
    }

    /// Fills in the `Stat` of newly created nodes if the server omitted it.
    pub(super) fn fill_missing_stats(
        &self,
        pending: &PendingRequest,
        zxid: i64,
        result: &mut Result<Response, Error>,
    ) {
        if let Ok(response) = result
            && !pending.created.is_empty()
        {
            let session = self.shared.identity.token().map_or(0, |token| token.id);
            let now_ms =
                self.shared.clock.server_ms().unwrap_or_else(|| self.shared.config.wall_ms());
            created::fill_stats(response, &pending.created, &Creation { zxid, session, now_ms });
        }
    }

    /// Updates the state of merged and emulated watches from a response.
    pub(super) fn record_watch_state(
        &mut self,
        connection: &mut Connection,
        pending: &PendingRequest,
        result: &Result<Response, Error>,
    ) -> Result<(), Disconnect> {
        let server_version = connection.server_version;
        if server_version.has_independent_watches() {
            return Ok(());
        }
        if let Some(Removal::One(_, _, path) | Removal::All(_, path)) = &pending.removal {
            self.watches.merged.remove_acked(path);
        }
        let persistent =
            pending.watch.as_ref().and_then(|watch| Some((watch.kind.mode()?, &watch.path)));
        match (persistent, result) {
            (Some((mode, path)), Ok(_)) => self.watches.merged.add_acked(path, mode),
            // The server rejected a persistent watch, so we have to reconnect. Later requests might
            // have been sent without watches of their own, relying on this watch for their events.
            (Some(_), Err(error)) => {
                return Err(Disconnect::Broken(format!(
                    "the server rejected a persistent watch: {error}"
                )));
            }
            (None, Ok(response)) if !connection.emulated.is_empty() => {
                self.observe_nodes(connection, pending, response);
            }
            _ => {}
        }
        Ok(())
    }

    /// Tells the emulated watches which nodes a request has read or created. The emulated watches
    /// might not have discovered those nodes yet.
    fn observe_nodes(
        &self,
        connection: &mut Connection,
        pending: &PendingRequest,
        response: &Response,
    ) {
        let mut observe = |path: &str| connection.emulated.observe(&self.server_path(path));
        match response {
            Response::Exists(Some(_)) | Response::Data { .. } => {
                if let Some(path) = pending.path() {
                    observe(path);
                }
            }
            Response::Children { names, .. } => {
                let parent = pending.path().unwrap_or_default().trim_end_matches('/');
                for name in names {
                    observe(&format!("{parent}/{name}"));
                }
            }
            Response::Created { path, .. } => observe(path),
            Response::Multi(results) => {
                for result in results {
                    if let MultiResult::Created { path, .. } = result {
                        observe(path);
                    }
                }
            }
            _ => {}
        }
    }
}
