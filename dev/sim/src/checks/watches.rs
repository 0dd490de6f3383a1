//! Checks the delivery of watch events.
//!
//! A one-shot watch fires exactly once, for the first change. A persistent watch fires once for
//! every change that it covers, in order. In both cases the event must arrive before any reply that
//! reflects the change, even across reconnections. A persistent watch must not report a znode that
//! its client may not read.

use bytes::Bytes;
use pinfold_proto::records::{
    AddWatchRequest, RemoveWatchesRequest, ReplyHeader, SetWatches, SetWatches2,
};
use pinfold_proto::{AddWatchMode, EventType, OpCode, WatcherEvent, WatcherType, jute};

use crate::checks::reads::ReadReply;
use crate::checks::recorder::decode;
use crate::checks::reference_model::{ReferenceModel, WatchEvent};

/// The watches that a client has registered on one connection.
#[derive(Default)]
pub(crate) struct Watches {
    one_shot: Vec<OneShotWatch>,
    persistent: Vec<PersistentWatch>,
    /// Events without a zxid, which report changes made while the client was disconnected.
    missed: Vec<(String, EventType)>,
    last_event: i64,
    /// Whether the client has authenticated, which lets it read the private znodes of a run.
    pub(crate) has_identity: bool,
}

#[derive(Clone, Debug)]
struct OneShotWatch {
    path: String,
    is_child: bool,
    since: i64,
}

impl OneShotWatch {
    /// Returns the watcher type that identifies this watch in a `RemoveWatches` request.
    fn kind(&self) -> WatcherType {
        if self.is_child { WatcherType::Children } else { WatcherType::Data }
    }

    fn covers(&self, path: &str, kind: EventType) -> bool {
        self.path == path
            && match kind {
                EventType::NodeChildrenChanged => self.is_child,
                EventType::NodeDeleted => true,
                _ => !self.is_child,
            }
    }
}

impl Watches {
    /// Returns the path of any watch that is still registered.
    pub(crate) fn any_path(&self) -> Option<&String> {
        let one_shot = self.one_shot.iter().map(|watch| &watch.path);
        one_shot.chain(self.persistent.iter().map(|watch| &watch.path)).next()
    }

    /// Registers a one-shot watch. `since` is the zxid in the reply to the read that set the watch.
    pub(crate) fn arm(&mut self, path: String, is_child: bool, since: i64) {
        self.one_shot.push(OneShotWatch { path, is_child, since });
    }

    /// Checks that a reply at `zxid` has not overtaken any watch event. All events up to `zxid`
    /// must already have been delivered.
    pub(crate) fn check_delivered(
        &mut self,
        zxid: i64,
        model: &ReferenceModel,
    ) -> Result<(), String> {
        for OneShotWatch { path, is_child, since } in &self.one_shot {
            if let Some(change) = model.first_change(path, *is_child, *since)
                && change <= zxid
            {
                return Err(format!(
                    "a reply with zxid {zxid:#x} arrived before the event for {change:#x} on {path}"
                ));
            }
        }
        self.persistent.iter_mut().try_for_each(|watch| watch.check_delivered(zxid, &model.events))
    }

    /// Checks a received event against the registered watches and the model.
    pub(crate) fn check_event(
        &mut self,
        zxid: i64,
        body: &[u8],
        model: &ReferenceModel,
    ) -> Result<(), String> {
        let event = jute::from_bytes_prefix::<WatcherEvent>(body);
        let (event, data) = event.map_err(|_| "cannot decode a watch event".to_owned())?;
        let kind = EventType::from_i32(event.kind).unwrap_or(EventType::None);
        let path = event.path;
        if !data.is_empty() {
            ReadReply { path: &path, zxid, err: 0, body: data }.check_data(model)?;
        }
        if zxid <= 0 {
            self.missed.push((path, kind));
            return Ok(());
        }
        if zxid < self.last_event {
            let last = self.last_event;
            return Err(format!("the event for {zxid:#x} arrived after the event for {last:#x}"));
        }
        self.last_event = zxid;
        let fires = |watch: &mut OneShotWatch| watch.covers(&path, kind) && watch.since < zxid;
        let fired: Vec<OneShotWatch> = self.one_shot.extract_if(.., fires).collect();
        let event = WatchEvent { zxid, path: path.clone(), kind, is_private: false };
        let mut is_covered = false;
        for watch in &mut self.persistent {
            is_covered |= watch.check_event(&event, &model.events)?;
        }
        if fired.is_empty() && !is_covered {
            return Err(format!("received {kind:?} for {zxid:#x} on unwatched path {path}"));
        }
        for OneShotWatch { is_child, since, .. } in fired {
            let first = model.first_change(&path, is_child, since);
            if first != Some(zxid) {
                return Err(format!(
                    "the watch on {path} set at {since:#x} fired at {zxid:#x}, expected {first:x?}"
                ));
            }
        }
        Ok(())
    }

    /// Handles the reply to a request that adds, restores or removes watches. Other requests are
    /// ignored.
    pub(crate) fn check_request(
        &mut self,
        op: Option<OpCode>,
        request: &Bytes,
        ReplyHeader { zxid, err, .. }: ReplyHeader,
        model: &ReferenceModel,
    ) -> Result<(), String> {
        match op {
            Some(OpCode::SetWatches) => self.check_rearmed(decode(request)?, zxid, model)?,
            Some(OpCode::SetWatches2) => {
                let request: SetWatches2 = decode(request)?;
                let SetWatches2 { relative_zxid, data, exist, child, .. } = request;
                let one_shot = SetWatches { relative_zxid, data, exist, child };
                self.check_rearmed(one_shot, zxid, model)?;
                for path in request.persistent {
                    self.add(path, AddWatchMode::Persistent, zxid, model);
                }
                for path in request.persistent_recursive {
                    self.add(path, AddWatchMode::PersistentRecursive, zxid, model);
                }
            }
            Some(OpCode::AddWatch) if err == 0 => {
                let AddWatchRequest { path, mode } = decode(request)?;
                let mode = AddWatchMode::from_i32(mode).unwrap_or_default();
                self.add(path, mode, zxid, model);
            }
            Some(OpCode::RemoveWatches) if err == 0 => self.remove(&decode(request)?),
            _ => {}
        }
        Ok(())
    }

    fn add(&mut self, path: String, mode: AddWatchMode, zxid: i64, model: &ReferenceModel) {
        let is_known = |known: &PersistentWatch| known.path == path && known.mode == mode;
        if !self.persistent.iter().any(is_known) {
            let next = model.events.partition_point(|event| event.zxid <= zxid);
            self.persistent.push(PersistentWatch {
                path,
                mode,
                has_identity: self.has_identity,
                next,
            });
        }
    }

    fn remove(&mut self, RemoveWatchesRequest { path, kind }: &RemoveWatchesRequest) {
        let kind = WatcherType::from_i32(*kind);
        let is_selected = |other| kind == Some(WatcherType::Any) || kind == Some(other);
        self.one_shot.retain(|watch| watch.path != *path || !is_selected(watch.kind()));
        self.persistent.retain(|watch| watch.path != *path || !is_selected(watch.kind()));
    }

    /// Checks the watches that a client restored after reconnecting. If the client missed a change,
    /// the watch must have fired. Otherwise, the watch must be registered again.
    fn check_rearmed(
        &mut self,
        SetWatches { relative_zxid, data, exist, child }: SetWatches,
        zxid: i64,
        model: &ReferenceModel,
    ) -> Result<(), String> {
        let lists = [(data, false, true), (exist, false, false), (child, true, true)];
        for (paths, is_child, existed) in lists {
            for path in paths {
                let since = existed.then_some(relative_zxid);
                if !model.has_changed(&path, is_child, since, zxid) {
                    self.arm(path, is_child, zxid);
                    continue;
                }
                let watch = OneShotWatch { path, is_child, since: 0 };
                if !self.missed.iter().any(|(path, kind)| watch.covers(path, *kind)) {
                    let path = watch.path;
                    return Err(format!("no event for a change to {path} while disconnected"));
                }
            }
        }
        Ok(())
    }
}

#[derive(Clone, Debug)]
struct PersistentWatch {
    path: String,
    mode: AddWatchMode,
    has_identity: bool,
    /// The position in the model's event list at which checking continues. Each earlier event has
    /// either been delivered or does not apply to this watch.
    next: usize,
}

impl PersistentWatch {
    /// Returns the watcher type that identifies this watch in a `RemoveWatches` request.
    fn kind(&self) -> WatcherType {
        match self.mode {
            AddWatchMode::Persistent => WatcherType::Persistent,
            AddWatchMode::PersistentRecursive => WatcherType::PersistentRecursive,
        }
    }

    fn covers(&self, event: &WatchEvent) -> bool {
        match self.mode {
            _ if event.is_private && !self.has_identity => false,
            AddWatchMode::Persistent => self.path == event.path,
            AddWatchMode::PersistentRecursive if event.kind == EventType::NodeChildrenChanged => {
                false
            }
            AddWatchMode::PersistentRecursive => {
                let suffix = event.path.strip_prefix(self.path.trim_end_matches('/'));
                suffix.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            }
        }
    }

    /// Checks that `event` is the next one expected. Returns `false` if this watch does not cover
    /// it.
    fn check_event(&mut self, event: &WatchEvent, events: &[WatchEvent]) -> Result<bool, String> {
        if !self.covers(event) {
            return Ok(false);
        }
        while events.get(self.next).is_some_and(|next| !self.covers(next)) {
            self.next += 1;
        }
        match events.get(self.next) {
            Some(it) if (it.zxid, &it.path, it.kind) == (event.zxid, &event.path, event.kind) => {
                self.next += 1;
                Ok(true)
            }
            expected => Err(format!(
                "the persistent watch on {} delivered {event:?}, expected {expected:?}",
                self.path
            )),
        }
    }

    /// Checks that a reply at `zxid` has not overtaken an event of this watch. All events up to
    /// `zxid` must already have been delivered.
    fn check_delivered(&mut self, zxid: i64, events: &[WatchEvent]) -> Result<(), String> {
        while let Some(event) = events.get(self.next).filter(|event| event.zxid <= zxid) {
            if self.covers(event) {
                return Err(format!(
                    "a reply with zxid {zxid:#x} arrived before the persistent watch on {} \
                     delivered {event:?}",
                    self.path
                ));
            }
            self.next += 1;
        }
        Ok(())
    }
}
