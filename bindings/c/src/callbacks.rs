//! Wrappers for the application's callbacks. This module also contains the tables in which a client
//! stores its registered callbacks.

use std::ffi::c_void;
use std::ptr::{null, without_provenance};
use std::sync::Arc;

use pinfold_glue::{
    AttemptDetails, Error, Field, ForkWarning, RecipeEvent, Record, Value, WatchEvent, WatcherId,
};
use rustc_hash::FxHashMap;

use crate::argconv::UserData;
use crate::exceptions::{Word, word};
use crate::failure::{CLOSED, Failure, OK, SESSION_EXPIRED, c_string};
use crate::kinds::{
    pinfold_children_fn, pinfold_client_t, pinfold_data_fn, pinfold_destroy_fn, pinfold_error_fn,
    pinfold_listener_t, pinfold_owner_t, pinfold_owners_fn, pinfold_recipe_event_t,
    pinfold_recipe_fn, pinfold_reply_fn, pinfold_reply_t, pinfold_stat_t, pinfold_state_fn,
    pinfold_watch_event_t, pinfold_watch_fn, pinfold_watcher_t,
};
use crate::latch::{Latch, Opener};

/// The callback that receives the reply to an asynchronous operation.
pub(crate) struct Completion {
    callback: pinfold_reply_fn,
    user_data: UserData,
}

impl Completion {
    /// Takes ownership of `user_data`. An entry point must call this function before any step that
    /// can fail. This ensures that `user_data` is destroyed on every code path.
    pub(crate) fn new(
        callback: pinfold_reply_fn,
        user_data: *mut c_void,
        destroy: pinfold_destroy_fn,
    ) -> Completion {
        Completion { callback, user_data: UserData::new(user_data, destroy) }
    }

    pub(crate) fn has_callback(&self) -> bool {
        self.callback.is_some()
    }

    pub(crate) fn call(&self, reply: *const pinfold_reply_t) -> Result<(), Failure> {
        let Some(callback) = self.callback else { return Ok(()) };
        self.user_data.call(callback as Word, [reply.cast(), null(), null()])
    }
}

/// The callback that receives the events of a watch.
pub(crate) struct Watcher {
    callback: pinfold_watch_fn,
    user_data: UserData,
    /// Whether the watch is removed after its first event.
    is_one_shot: bool,
}

impl Watcher {
    fn new(raw: &pinfold_watcher_t, is_one_shot: bool) -> Watcher {
        let user_data = UserData::new(raw.user_data, raw.destroy);
        Watcher { callback: raw.callback, user_data, is_one_shot }
    }

    pub(crate) fn call(&self, watch: u64, event: &WatchEvent) -> Result<(), Failure> {
        let Some(callback) = self.callback else { return Ok(()) };
        let path = c_string(&event.path);
        let event = pinfold_watch_event_t {
            size: size_of::<pinfold_watch_event_t>(),
            watch,
            kind: event.kind as i32,
            path: path.as_ptr(),
            zxid: event.zxid,
        };
        self.user_data.call(callback as Word, [(&raw const event).cast(), null(), null()])
    }
}

/// The callback that receives the events or the states of a recipe.
pub(crate) struct Listener {
    callback: RecipeCallback,
    user_data: UserData,
    /// Whether the recipe is a worker, which receives its tasks through this callback.
    is_worker: bool,
    _fork_warning: Option<ForkWarning>,
}

#[derive(Clone, Copy)]
enum RecipeCallback {
    Events(pinfold_recipe_fn),
    States(StateCallback, pinfold_error_fn),
}

/// The callback of `pinfold_watch_data`, `pinfold_watch_children` or `pinfold_watch_owners`.
#[derive(Clone, Copy)]
pub(crate) enum StateCallback {
    Data(pinfold_data_fn),
    Children(pinfold_children_fn),
    Owners(pinfold_owners_fn),
}

/// Returns a pointer to `data`. An empty slice has a dangling pointer, which C must not receive.
fn first_byte(data: &[u8]) -> *const u8 {
    if data.is_empty() { c"".as_ptr().cast() } else { data.as_ptr() }
}

impl Listener {
    pub(crate) fn of_states(
        callback: StateCallback,
        on_error: pinfold_error_fn,
        user_data: UserData,
    ) -> Listener {
        Listener {
            callback: RecipeCallback::States(callback, on_error),
            user_data,
            is_worker: false,
            _fork_warning: Some(ForkWarning::arm()),
        }
    }

    /// Returns the function that receives the events or states, unless it is NULL.
    fn function(&self) -> Option<Word> {
        Some(match self.callback {
            RecipeCallback::Events(function) => function? as Word,
            RecipeCallback::States(StateCallback::Data(function), _) => function? as Word,
            RecipeCallback::States(StateCallback::Children(function), _) => function? as Word,
            RecipeCallback::States(StateCallback::Owners(function), _) => function? as Word,
        })
    }

    /// Delivers a result of `cache_next_state`.
    pub(crate) fn call_with_state(&self, state: Value) -> Result<(), Failure> {
        let Some(callback) = self.function() else { return Ok(()) };
        match state {
            Value::Data { data, stat } => {
                let data = data.unwrap_or_default();
                let stat = pinfold_stat_t::from(&stat);
                let first = first_byte(&data).cast();
                let length = without_provenance(data.len());
                self.user_data.call(callback, [first, length, (&raw const stat).cast()])
            }
            Value::Paths(names) => {
                let names = Vec::from_iter(names.iter().map(|name| c_string(name)));
                let pointers = Vec::from_iter(names.iter().map(|name| name.as_ptr()));
                let count = without_provenance(names.len());
                self.user_data.call(callback, [pointers.as_ptr().cast(), count, null()])
            }
            Value::Records(records) => self.call_with_owners(callback, &records),
            _ => self.user_data.call(callback, [null(); 3]),
        }
    }

    /// Delivers the records that `cache_watch_owners` describes.
    fn call_with_owners(&self, callback: Word, records: &[Record]) -> Result<(), Failure> {
        // These two own the strings that `owners` points to.
        let mut items = Vec::with_capacity(records.len());
        let mut members = FxHashMap::default();
        let mut owners = Vec::with_capacity(records.len());
        for record in records {
            let [(_, Field::Text(item)), (_, Field::Text(id)), (_, data), (_, Field::Long(token))] =
                record.fields()
            else {
                unreachable!("an owner has an item, an ID, data and a token")
            };
            if let Field::Bytes(data) = data {
                members.insert(id, (c_string(id), data));
            }
            let (id, data) = &members[id];
            items.push(c_string(item));
            owners.push(pinfold_owner_t {
                size: size_of::<pinfold_owner_t>(),
                item: items[owners.len()].as_ptr(),
                id: id.as_ptr(),
                data: first_byte(data),
                data_length: data.len(),
                token: *token,
            });
        }
        let pointers = Vec::from_iter(owners.iter().map(std::ptr::from_ref));
        let count = without_provenance(owners.len());
        self.user_data.call(callback, [pointers.as_ptr().cast(), count, null()])
    }

    /// Reports the error that has ended a watch of states.
    fn call_with_error(&self, on_error: pinfold_error_fn, error: &Error) -> Result<(), Failure> {
        let Some(on_error) = on_error else {
            Failure::new(error.code, &format!("a watch has ended: {error}")).report();
            return Ok(());
        };
        let Failure { code, message, .. } = error.clone().into();
        self.user_data.call(on_error as Word, [word(code), message.as_ptr().cast(), null()])
    }

    pub(crate) fn call(
        &self,
        recipe: u64,
        event: &RecipeEvent,
        details: Option<AttemptDetails>,
    ) -> Result<(), Failure> {
        if let RecipeCallback::States(_, on_error) = self.callback {
            return event
                .error
                .as_ref()
                .map_or(Ok(()), |error| self.call_with_error(on_error, error));
        }
        let Some(callback) = self.function() else { return Ok(()) };
        let task = c_string(&event.job);
        let worker = c_string(&event.worker);
        let reason = c_string(&event.reason);
        let path = c_string(&event.path);
        let item = c_string(&event.item);
        let entries = details.into_iter().flat_map(|details| details.metadata);
        let entries = entries.map(|(name, value)| c_string(&format!("{name}={value}")));
        let entries = Vec::from_iter(entries);
        let metadata = Vec::from_iter(entries.iter().map(|entry| entry.as_ptr()));
        let event = pinfold_recipe_event_t {
            size: size_of::<pinfold_recipe_event_t>(),
            recipe,
            kind: event.kind as i32,
            task: task.as_ptr(),
            worker: worker.as_ptr(),
            payload: event.payload.as_ptr(),
            payload_length: event.payload.len(),
            attempt: event.attempt,
            token: event.token,
            reason: reason.as_ptr(),
            path: path.as_ptr(),
            item: item.as_ptr(),
            metadata: metadata.as_ptr(),
            metadata_count: metadata.len(),
            status: event.error.as_ref().map_or(OK, |error| error.code),
        };
        self.user_data.call(callback, [(&raw const event).cast(), null(), null()])
    }
}

/// The callback that receives session state changes. When a client is renewed, the old and the new
/// client share this callback.
pub(crate) struct StateListener {
    callback: pinfold_state_fn,
    user_data: UserData,
}

impl StateListener {
    pub(crate) fn new(
        callback: pinfold_state_fn,
        user_data: *mut c_void,
        destroy: pinfold_destroy_fn,
    ) -> StateListener {
        StateListener { callback, user_data: UserData::new(user_data, destroy) }
    }

    pub(crate) fn call(&self, client: *mut pinfold_client_t, state: i32) -> Result<(), Failure> {
        let Some(callback) = self.callback else { return Ok(()) };
        let arguments = [client.cast_const().cast(), word(state), null()];
        self.user_data.call(callback as Word, arguments)
    }
}

/// Describes how an operation changes the client's callback tables. An operation can add a watcher,
/// add a recipe listener, remove watchers or end a recipe.
pub(crate) enum Armed {
    Nothing,
    Watch(Watcher),
    Recipe(Listener),
    /// The operation removes the watch with this ID.
    Removal(u64),
    /// The operation removes the watches of a path, each of which receives a last event.
    PathRemoval,
    /// The operation ends the recipe with this handle.
    Ending(u64),
}

/// The callbacks that an operation removes. A blocking call waits for them.
#[derive(Clone, Copy)]
pub(crate) enum Removed {
    Watcher(u64),
    /// Watchers whose IDs are unknown.
    Watchers,
    Listener(u64),
}

impl Armed {
    /// Takes ownership of the caller's watcher, or returns `Armed::Nothing` if the watcher is NULL.
    pub(crate) fn watch(raw: Option<&pinfold_watcher_t>, is_one_shot: bool) -> Armed {
        raw.map_or(Armed::Nothing, |raw| Armed::Watch(Watcher::new(raw, is_one_shot)))
    }

    /// Takes ownership of a recipe's listener, or returns `Armed::Nothing` if the listener is NULL.
    pub(crate) fn recipe(raw: Option<&pinfold_listener_t>) -> Armed {
        Armed::listener(raw, false)
    }

    /// Takes ownership of a worker's listener, or returns `Armed::Nothing` if the listener is NULL.
    pub(crate) fn worker(raw: Option<&pinfold_listener_t>) -> Armed {
        Armed::listener(raw, true)
    }

    fn listener(raw: Option<&pinfold_listener_t>, is_worker: bool) -> Armed {
        raw.map_or(Armed::Nothing, |raw| {
            let user_data = UserData::new(raw.user_data, raw.destroy);
            let callback = RecipeCallback::Events(raw.callback);
            Armed::Recipe(Listener { callback, user_data, is_worker, _fork_warning: None })
        })
    }

    /// Returns the identity of a one-shot watcher, which is its callback and its `user_data`.
    pub(crate) fn watcher_id(&self) -> Option<WatcherId> {
        let Armed::Watch(watcher @ Watcher { is_one_shot: true, .. }) = self else { return None };
        let callback = (watcher.callback? as Word).addr() as WatcherId;
        let user_data = watcher.user_data.pointer().addr() as WatcherId;
        Some((callback << usize::BITS) | user_data)
    }

    pub(crate) fn removed(&self) -> Option<Removed> {
        match *self {
            Armed::Removal(watch) => Some(Removed::Watcher(watch)),
            Armed::PathRemoval => Some(Removed::Watchers),
            Armed::Ending(recipe) => Some(Removed::Listener(recipe)),
            Armed::Nothing | Armed::Watch(_) | Armed::Recipe(_) => None,
        }
    }

    /// Returns an error if a watcher or listener has a NULL callback. Without this check, we would
    /// silently drop the events for that watcher or listener.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        let missing = match self {
            Armed::Watch(watcher) => watcher.callback.is_none(),
            Armed::Recipe(listener) => listener.function().is_none(),
            Armed::Nothing | Armed::Removal(_) | Armed::PathRemoval | Armed::Ending(_) => false,
        };
        if missing {
            Err(Failure::argument("the watcher's or listener's callback is NULL".into()))
        } else {
            Ok(())
        }
    }
}

/// Returns an error if the listener is NULL.
///
/// Some recipes communicate with the application only through events, so they require a listener.
/// For example, a worker without a listener would hold its tasks forever and never process them.
pub(crate) fn check_listener(listener: Option<&pinfold_listener_t>) -> Result<(), Failure> {
    match listener {
        Some(_) => Ok(()),
        None => Err(Failure::argument("listener is NULL, but this recipe requires one".into())),
    }
}

/// Returns an error if the watcher is NULL. A persistent watch requires a watcher to receive its
/// events.
pub(crate) fn watched(watcher: Option<&pinfold_watcher_t>) -> Result<(), Failure> {
    match watcher {
        Some(_) => Ok(()),
        None => Err(Failure::argument("watcher is NULL".into())),
    }
}

/// The registered callbacks of a client, keyed by ticket.
///
/// A watcher or listener can unregister itself while it runs, because we do not lock the tables
/// during the call. We store each one in an `Arc`, so that it stays alive until the call returns.
#[derive(Default)]
pub(crate) struct Tables {
    completions: FxHashMap<u64, Completion>,
    watchers: FxHashMap<u64, Arc<Watcher>>,
    listeners: FxHashMap<u64, Arc<Listener>>,
    /// The token of the last gain that each partitioner's listener has received, by item.
    partition_tokens: FxHashMap<u64, FxHashMap<String, i64>>,
    /// The pending requests to remove a watch. The key is the request's ticket, and the value is
    /// the ID of the watch.
    removals: FxHashMap<u64, u64>,
    /// The pending requests for the next state of a watch. The key is the request's ticket.
    pub(crate) state_requests: FxHashMap<u64, StateRequest>,
    /// The ID of the watch or recipe whose callback is running.
    running: Option<u64>,
    /// The threads that wait for the end of a callback, with its ID, or for a completion, with its
    /// ticket. The field comes last, so that dropping the tables wakes them after the destroy
    /// functions have run.
    waiters: Vec<(u64, Opener)>,
}

/// A pending request for the next state of a watch.
pub(crate) struct StateRequest {
    pub(crate) watch: u64,
    /// Wakes the thread that waits for this state's callback when the request is dropped.
    pub(crate) _waiter: Option<Opener>,
}

/// Callbacks that have been removed from the tables.
///
/// Drop this value only after releasing the lock on the tables, because dropping it runs the
/// application's destroy functions.
#[must_use]
#[derive(Default)]
pub(crate) struct Retired {
    pub(crate) completion: Option<Completion>,
    watchers: Vec<Arc<Watcher>>,
    listener: Option<Arc<Listener>>,
}

impl Tables {
    /// Registers the callbacks of an operation. Call this before submitting the operation, so that
    /// the callbacks are in place when the reply arrives.
    pub(crate) fn register(&mut self, ticket: u64, completion: Option<Completion>, armed: Armed) {
        if let Some(completion) = completion {
            self.completions.insert(ticket, completion);
        }
        match armed {
            Armed::Nothing | Armed::PathRemoval | Armed::Ending(_) => {}
            Armed::Watch(watcher) => {
                self.watchers.insert(ticket, Arc::new(watcher));
            }
            Armed::Recipe(listener) => {
                self.listeners.insert(ticket, Arc::new(listener));
            }
            Armed::Removal(watch) => {
                self.removals.insert(ticket, watch);
            }
        }
    }

    /// Removes the callbacks that are no longer needed once the operation `ticket` has completed.
    pub(crate) fn complete(&mut self, ticket: u64, error: Option<i32>) -> Retired {
        let mut retired =
            Retired { completion: self.completions.remove(&ticket), ..Retired::default() };
        // A watch ends with its session, even though the request to remove it fails then.
        if let Some(watch) = self.removals.remove(&ticket)
            && matches!(error, None | Some(CLOSED | SESSION_EXPIRED))
        {
            retired.watchers.extend(self.watchers.remove(&watch));
        }
        if error.is_some() {
            retired.watchers.extend(self.watchers.remove(&ticket));
            retired.listener = self.listeners.remove(&ticket);
        }
        self.wake_waiters(ticket);
        retired
    }

    /// Removes the watchers with these IDs.
    pub(crate) fn remove_watchers(&mut self, watches: &[u64]) -> Retired {
        let watchers = watches.iter().filter_map(|watch| self.watchers.remove(watch)).collect();
        Retired { watchers, ..Retired::default() }
    }

    /// Removes the watchers that `replaced` returns, and leaves the destruction of their
    /// `user_data` to `successor`. Does nothing if that watch has ended.
    pub(crate) fn merge_watchers(
        &mut self,
        successor: u64,
        replaced: impl FnOnce() -> Vec<u64>,
    ) -> Retired {
        if !self.watchers.contains_key(&successor) {
            return Retired::default();
        }
        let retired = self.remove_watchers(&replaced());
        for watcher in &retired.watchers {
            self.watchers[&successor].user_data.absorb(&watcher.user_data);
        }
        retired
    }

    /// Returns a latch that opens when the callback or the operation `id` has ended.
    pub(crate) fn add_waiter(&mut self, id: u64) -> Arc<Latch> {
        let (latch, opener) = Latch::new();
        self.waiters.push((id, opener));
        latch
    }

    fn wake_waiters(&mut self, id: u64) {
        if !self.waiters.is_empty() && !self.has_listener(id) {
            self.waiters.retain(|(awaited, _)| *awaited != id);
        }
    }

    /// Records that the running callback has returned, and has been dropped if it was removed. In
    /// poll mode, no thread waits for more than that.
    pub(crate) fn end_callback(&mut self, is_polled: bool) {
        match self.running.take() {
            _ if is_polled => self.waiters.clear(),
            Some(id) => self.wake_waiters(id),
            None => {}
        }
    }

    /// Returns the ID of the watch or recipe whose callback is running.
    pub(crate) fn running(&self) -> Option<u64> {
        self.running
    }

    pub(crate) fn has_listener(&self, recipe: u64) -> bool {
        self.listeners.contains_key(&recipe)
    }

    pub(crate) fn has_watchers(&self) -> bool {
        !self.watchers.is_empty()
    }

    /// Returns the watcher that should receive an event. This method also unregisters the watcher
    /// if the watch is one-shot, or if the watch will have no more events.
    pub(crate) fn watcher(&mut self, watch: u64, is_last: bool) -> Option<Arc<Watcher>> {
        let watcher = self.watchers.get(&watch)?.clone();
        self.running = Some(watch);
        if watcher.is_one_shot || is_last {
            self.watchers.remove(&watch);
        }
        Some(watcher)
    }

    /// Returns `true` if the client has a worker that is running or starting.
    pub(crate) fn has_worker(&self) -> bool {
        self.listeners.values().any(|listener| listener.is_worker)
    }

    /// Records that the listener of the partitioner `recipe` is receiving the gain of `item`.
    pub(crate) fn record_gain(&mut self, recipe: u64, item: &str, token: i64) {
        self.partition_tokens.entry(recipe).or_default().insert(item.to_owned(), token);
    }

    /// Returns the token of the last gain of `item` that the listener of `recipe` has received.
    pub(crate) fn partition_token(&self, recipe: u64, item: &str) -> Option<i64> {
        self.partition_tokens.get(&recipe)?.get(item).copied()
    }

    /// Returns the listener for a recipe event, and unregisters it if this is the recipe's last
    /// event.
    pub(crate) fn listener(&mut self, recipe: u64, is_last: bool) -> Option<Arc<Listener>> {
        let listener = if is_last {
            self.partition_tokens.remove(&recipe);
            self.listeners.remove(&recipe)
        } else {
            self.listeners.get(&recipe).cloned()
        };
        listener.inspect(|_| self.running = Some(recipe))
    }
}
