//! Decodes incoming frames, matches responses to their requests and dispatches watch events.

use std::sync::atomic::Ordering;

use bytes::{Buf, Bytes};
use pinfold_proto::records::ReplyHeader;
use pinfold_proto::{
    ErrorCode, EventType, FrameDecoder, FrameError, OpCode, XID_AUTH, XID_NOTIFICATION, XID_PING,
    XID_SET_WATCHES, jute,
};

use super::{Connection, Disconnect, PendingAuth, REPLY_HEADER};
use crate::session::Session;
use crate::session::in_flight::{PendingRequest, PendingWatch};
use crate::watches::channel::NodeData;
use crate::watches::{Change, WatchKind};
use crate::wire::{self, ReplyKind};
use crate::{Error, EventKind, MultiResult, Outcome, Response, hosts};

impl Session {
    /// Processes all complete frames in the input buffer.
    pub(super) fn receive(&mut self, connection: &mut Connection) -> Result<(), Disconnect> {
        let decoder = FrameDecoder { max: self.shared.config.options.max_reply };
        loop {
            let rest = connection.to_skip.min(connection.input.len());
            connection.input.advance(rest);
            connection.to_skip -= rest;
            match decoder.decode(&mut connection.input) {
                Ok(None) => return Ok(()),
                Ok(Some(frame)) => {
                    let handled = self.handle_frame(connection, frame);
                    for key in self.watches.overflowed.drain(..) {
                        self.shared.remove_watch(key);
                    }
                    handled?;
                }
                Err(error) => {
                    if !self.skip_oversized(connection, error)? {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Discards an oversized response and fails the corresponding request. Other requests are not
    /// affected. Returns `false` if we cannot identify the request yet because the response header
    /// has not arrived.
    fn skip_oversized(
        &mut self,
        connection: &mut Connection,
        error: FrameError,
    ) -> Result<bool, Disconnect> {
        let broken = || Disconnect::Broken(error.to_string());
        let length = usize::try_from(error.length).map_err(|_| broken())?;
        let Some(head) = connection.input.get(4..4 + REPLY_HEADER) else { return Ok(false) };
        let header = jute::from_bytes::<ReplyHeader>(head).map_err(|_| broken())?;
        // Only a response to a regular request can legitimately exceed the limit.
        if length < REPLY_HEADER || header.xid < 0 {
            return Err(broken());
        }
        connection.input.advance(4);
        connection.to_skip = length;
        let message = format!("the response is {length} bytes, but max_reply is {}", error.max);
        self.handle_response(
            connection,
            header,
            Err(Error::new(ErrorCode::MarshallingError, message)),
        )?;
        Ok(true)
    }

    fn handle_frame(
        &mut self,
        connection: &mut Connection,
        mut body: Bytes,
    ) -> Result<(), Disconnect> {
        let decode_error =
            |error| Disconnect::Broken(format!("cannot decode a frame from the server: {error}"));
        let (header, rest) = jute::from_bytes_prefix::<ReplyHeader>(&body).map_err(decode_error)?;
        body.advance(body.len() - rest.len());
        if header.err == ErrorCode::SessionClosedRequireSaslAuth.code() {
            let reason = "the server requires SASL authentication";
            return Err(Disconnect::AuthFailed(Some(reason.to_owned())));
        }
        match header.xid {
            XID_NOTIFICATION => {
                let (event, data) = wire::decode_event(&body).map_err(decode_error)?;
                self.deliver(connection, header.zxid, event, data);
                Ok(())
            }
            XID_PING => {
                if let Some(sent_at) = connection.pings.pop_front() {
                    self.record_contact(sent_at);
                }
                Ok(())
            }
            XID_AUTH => self.handle_auth_response(connection, header.err),
            XID_SET_WATCHES if header.err != 0 => {
                let error = Error::from_code(header.err);
                Err(Disconnect::Broken(format!("cannot restore watches: {error}")))
            }
            XID_SET_WATCHES => Ok(()),
            _ => self.handle_response(connection, header, Ok(&body)),
        }
    }

    fn deliver(
        &mut self,
        connection: &mut Connection,
        zxid: i64,
        event: wire::Event<'_>,
        data: Option<NodeData>,
    ) {
        let Some(kind) = EventType::from_i32(event.kind) else { return };
        let event_kind = match kind {
            EventType::None => return,
            EventType::NodeCreated => EventKind::Created,
            EventType::NodeDeleted => EventKind::Deleted,
            EventType::NodeDataChanged => EventKind::DataChanged,
            EventType::NodeChildrenChanged => EventKind::ChildrenChanged,
        };
        let path = hosts::caller_path(&self.shared.config.hosts.chroot, event.path);
        let change = Change { kind: event_kind, path, zxid, data: data.as_ref() };
        if connection.server_version.supports(OpCode::AddWatch) {
            self.watches.deliver(kind, event.path, change);
        } else {
            self.watches.deliver_one_shot(kind, event.path, change);
            self.on_emulated_event(connection, kind, event.path);
        }
    }

    fn handle_auth_response(
        &mut self,
        connection: &mut Connection,
        err: i32,
    ) -> Result<(), Disconnect> {
        if err != 0 {
            return Err(Disconnect::AuthFailed(None));
        }
        if let Some(PendingAuth { scheme, auth, completion }) = connection.auths.pop_front() {
            self.shared.identity.add_credentials(scheme, auth);
            self.shared.complete(completion, Ok(Response::Done));
        }
        Ok(())
    }

    fn handle_response(
        &mut self,
        connection: &mut Connection,
        header: ReplyHeader,
        body: Result<&Bytes, Error>,
    ) -> Result<(), Disconnect> {
        // The server answers in order, and `complete_local` leaves no locally resolved request at
        // the front of the queue.
        let expected = connection.in_flight.front().map(|pending| pending.xid);
        if expected != Some(header.xid) {
            let xid = header.xid;
            return Err(Disconnect::Broken(format!(
                "received a response with xid {xid}, but expected {expected:?}"
            )));
        }
        let Some(mut pending) = connection.in_flight.pop_front() else { return Ok(()) };

        self.last_zxid = self.last_zxid.max(header.zxid);
        self.shared.last_zxid.store(self.last_zxid, Ordering::Relaxed);
        self.record_contact(pending.sent_at);
        self.shared.clock.record_response(connection.last_received);
        if pending.is_close {
            self.close_waiters.push(pending.completion);
            return Err(Disconnect::Closed);
        }

        // If the response ends the connection, the request goes back into the queue, so that
        // `fail_in_flight` still resolves it.
        let decoded = self.decode(&pending, header.err, body);
        let mut result = match decoded {
            Ok(result) => result,
            Err(error) => {
                connection.in_flight.push_front(pending);
                return Err(Disconnect::Broken(format!("cannot decode a response: {error}")));
            }
        };

        connection.has_response = true;
        if let Some(probe) = pending.probe.take() {
            self.on_probe_response(connection, &probe, result);
        } else {
            self.record_server_time(&result);
            self.fill_missing_stats(&pending, header.zxid, &mut result);
            if let Err(disconnect) = self.record_watch_state(connection, &pending, &result) {
                connection.in_flight.push_front(pending);
                return Err(disconnect);
            }
            self.finish(pending, result);
        }
        self.complete_local(connection);
        Ok(())
    }

    /// Updates the estimate of the servers' clock from the timestamp of a node that was just
    /// written.
    fn record_server_time(&self, result: &Result<Response, Error>) {
        let now_ms = match result {
            Ok(Response::Created { stat, .. }) => Some(stat.ctime),
            Ok(Response::Multi(results)) => results.iter().find_map(|result| match result {
                // Older servers omit the `Stat` from a create inside a multi.
                MultiResult::Created { stat, .. } if stat.ctime > 0 => Some(stat.ctime),
                MultiResult::Stat(stat) => Some(stat.mtime),
                _ => None,
            }),
            _ => None,
        };
        if let Some(now_ms) = now_ms {
            self.shared.clock.set_server_ms(now_ms);
        }
    }

    fn decode(
        &self,
        pending: &PendingRequest,
        err: i32,
        body: Result<&Bytes, Error>,
    ) -> Result<Result<Response, Error>, pinfold_proto::DecodeError> {
        if err == 0 {
            return match body {
                Ok(body) => wire::decode(pending.kind, &self.shared.config.hosts.chroot, body),
                Err(error) if pending.is_write => {
                    Ok(Err(error.with_outcome(Outcome::MaybeApplied)))
                }
                Err(error) => Ok(Err(error)),
            };
        }
        if pending.kind == ReplyKind::Exists && err == ErrorCode::NoNode.code() {
            return Ok(Ok(Response::Exists(None)));
        }
        let error = Error::from_code(err);
        if pending.watch.is_some() && error.is(ErrorCode::QuotaExceeded) {
            return Ok(Err(error.with_hint(
                "the server has no room for this watch; remove other watches, or raise \
                 pinfold.watchesPerConnection or pinfold.watchBytes",
            )));
        }
        Ok(Err(error))
    }

    /// Adds or removes the watch that a finished request refers to.
    pub(super) fn update_watches(
        &mut self,
        pending: &PendingRequest,
        result: &Result<Response, Error>,
    ) {
        if let Some(removal) = &pending.removal {
            self.remove(removal);
        }
        let Some(PendingWatch { kind, path, target }) = &pending.watch else { return };
        let kind = match result {
            Err(_) => {
                self.watches.cancel(target.key());
                return;
            }
            Ok(Response::Exists(None)) => WatchKind::Exist,
            Ok(_) => *kind,
        };
        self.watches.add(kind, path.clone(), target.clone());
    }
}
