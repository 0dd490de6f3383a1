//! The reply type, which holds the result or error of an operation.
//!
//! All operations share one opaque type that is read through accessors, so adding an operation or a
//! field never changes the ABI. An accessor returns an empty value if the reply lacks its field.

use std::ffi::{CString, c_char};
use std::mem::MaybeUninit;
use std::ptr::{self, without_provenance};
use std::sync::Arc;

use bytes::Bytes;
use pinfold_glue::enumeration::value_of;
use pinfold_glue::{Acl, ClientInfo, Field, Record, Value};

use crate::argconv::CText;
use crate::failure::{Failure, INVALID_HANDLE, OK, c_string, catch_panic, guard, set_last_error};
use crate::kinds::{
    pinfold_acl_t, pinfold_counts_t, pinfold_reply_t, pinfold_stat_t, pinfold_status_t,
};
use crate::part_result::PartResult;
use crate::registry::{self, HandleType};
use crate::thread_state::thread_state;

/// An identity with which a session has authenticated.
struct Identity {
    scheme: CString,
    user: CString,
}

/// The state behind a `pinfold_reply_t` handle, with all strings converted for use from C.
#[derive(Default)]
pub(crate) struct Reply {
    ticket: u64,
    failure: Option<Failure>,
    path: Option<CString>,
    stat: Option<pinfold_stat_t>,
    data: Option<Bytes>,
    names: Vec<CString>,
    paths: Vec<CString>,
    acl: Vec<AclEntry>,
    pub(crate) results: Vec<PartResult>,
    count: Option<i32>,
    /// The session's identities.
    identities: Vec<Identity>,
    recipe: u64,
    token: i64,
    task: Option<CString>,
    worker: Option<CString>,
    attempt: u32,
    counts: Option<pinfold_counts_t>,
    holds: bool,
    number: i64,
    state: Option<CString>,
    cause: Option<CString>,
    reason: Option<CString>,
    name: Option<CString>,
    trace: Option<CString>,
    numbers: Vec<(&'static str, i64)>,
    texts: Vec<(&'static str, CString)>,
    items: Items,
}

impl HandleType for Reply {
    type Opaque = pinfold_reply_t;
    const NAME: &'static str = "reply";
}

/// The handles of the nested replies in a list. They are freed together with the parent reply.
#[derive(Default)]
struct Items(Vec<usize>);

impl Drop for Items {
    fn drop(&mut self) {
        for handle in self.0.drain(..) {
            // Removal only fails if the application has wrongly freed the item itself.
            let _ = registry::remove::<Reply>(without_provenance(handle));
        }
    }
}

/// An ACL entry that owns its C strings.
struct AclEntry {
    perms: i32,
    scheme: CString,
    id: CString,
}

impl Reply {
    pub(crate) fn new(ticket: u64, result: Result<Value, Failure>) -> Reply {
        let mut reply = Reply { ticket, ..Reply::default() };
        match result {
            Ok(value) => reply.fill(value),
            Err(failure) => {
                reply.cause = failure.task_cause.map(c_string);
                reply.failure = Some(failure);
            }
        }
        reply
    }

    fn fill(&mut self, value: Value) {
        match value {
            Value::Done => {}
            Value::Created { path, stat } => {
                self.path = Some(c_string(&path));
                self.stat = Some((&stat).into());
            }
            Value::Exists(stat) => self.stat = stat.as_ref().map(Into::into),
            Value::Data { data, stat } => {
                self.data = data;
                self.stat = Some((&stat).into());
            }
            Value::Stat(stat) => self.stat = Some((&stat).into()),
            Value::Children { names, stat } => {
                self.names = names.iter().map(|name| c_string(name)).collect();
                self.stat = Some((&stat).into());
            }
            Value::Acl { acl, stat } => {
                self.acl = acl.iter().map(AclEntry::from).collect();
                self.stat = Some((&stat).into());
            }
            Value::Multi(results) => {
                self.results = results.iter().map(PartResult::from).collect();
            }
            Value::MultiRead(results) => {
                self.results = results.into_iter().map(PartResult::from).collect();
            }
            Value::Paths(paths) => self.paths = paths.iter().map(|path| c_string(path)).collect(),
            Value::Count(count) => self.count = Some(count),
            Value::Identities(identities) => {
                let identity = |info: &ClientInfo| Identity {
                    scheme: c_string(&info.scheme),
                    user: c_string(&info.user),
                };
                self.identities = identities.iter().map(identity).collect();
            }
            recipe => self.fill_from_recipe(recipe),
        }
    }

    fn fill_from_recipe(&mut self, value: Value) {
        match value {
            Value::Number(number) => self.number = number,
            Value::Bool(flag) => self.number = flag.into(),
            Value::Job(job) => self.task = Some(c_string(&job)),
            Value::Recipe(recipe) => self.recipe = recipe,
            Value::Record(record) => self.fill_from_record(record),
            Value::Records(records) => {
                for record in records {
                    let mut item = Reply { ticket: self.ticket, ..Reply::default() };
                    item.fill_from_record(record);
                    self.items.0.push(registry::insert(Arc::new(item)).addr());
                }
            }
            _ => {}
        }
    }

    /// Copies the fields of `record`. A field name maps to the same accessor in every record type.
    fn fill_from_record(&mut self, record: Record) {
        if record.get("master").is_some() {
            self.counts = Some(counts(&record));
        }
        for (name, field) in record.into_fields() {
            match (name, field) {
                ("data" | "payload" | "result" | "master", Field::Bytes(data)) => {
                    self.data = Some(data);
                }
                ("path", Field::Text(path)) => self.path = Some(c_string(&path)),
                ("task" | "item", Field::Text(task)) => self.task = Some(c_string(&task)),
                ("worker" | "id", Field::Text(worker)) => self.worker = Some(c_string(&worker)),
                ("state", Field::Text(state)) => self.state = Some(c_string(&state)),
                ("cause", Field::Text(cause)) => self.cause = Some(c_string(&cause)),
                ("reason", Field::Text(reason)) => self.reason = Some(c_string(&reason)),
                ("name", Field::Text(name)) => self.name = Some(c_string(&name)),
                ("trace", Field::Text(trace)) => self.trace = Some(c_string(&trace)),
                ("kind", Field::Text(kind)) => {
                    let number = value_of("recipe_event_kind", &kind).unwrap_or_default();
                    self.numbers.push(("kind", number.into()));
                }
                ("attempt", Field::Int(attempt)) => self.attempt = attempt,
                ("token", Field::Long(token)) => self.token = token,
                ("recipe", Field::Handle(recipe)) => self.recipe = recipe,
                ("capacity" | "priority", Field::Int(number)) => self.number = number.into(),
                ("holds", Field::Bool(holds)) => self.holds = holds,
                (name, Field::Long(number)) => self.numbers.push((name, number)),
                (name, Field::Bool(flag)) => self.numbers.push((name, flag.into())),
                (name, Field::Text(text)) => self.texts.push((name, c_string(&text))),
                _ => {}
            }
        }
    }

    /// Returns the status of the operation.
    pub(crate) fn status(&self) -> pinfold_status_t {
        self.failure.as_ref().map_or(OK, |failure| failure.code)
    }
}

fn counts(record: &Record) -> pinfold_counts_t {
    let number = |name: &str| match record.get(name) {
        Some(Field::Int(number)) => *number,
        _ => 0,
    };
    pinfold_counts_t {
        waiting: number("waiting"),
        assigned: number("assigned"),
        done: number("done"),
        dead: number("dead"),
        workers: number("workers"),
        has_master: matches!(record.get("master"), Some(Field::Bytes(_))).into(),
    }
}

impl From<&Acl> for AclEntry {
    fn from(acl: &Acl) -> AclEntry {
        AclEntry { perms: acl.perms, scheme: c_string(&acl.id.scheme), id: c_string(&acl.id.id) }
    }
}

thread_state! {
    /// The replies that this thread's running callbacks have received, with the innermost one last.
    /// Accessors search here first, because a registry lookup costs more than reading a field.
    static CALLBACK_REPLIES: Vec<(usize, Arc<Reply>)> = Vec::new();
    on_exit = Vec::shrink_to_fit;
}

/// Calls `callback` with a handle to `reply` that is valid only for the duration of the call.
pub(crate) fn with_reply_handle<T>(
    reply: Reply,
    callback: impl FnOnce(*const pinfold_reply_t) -> T,
) -> T {
    let reply = Arc::new(reply);
    let handle = registry::insert(reply.clone());
    CALLBACK_REPLIES.with_borrow_mut(|replies| replies.push((handle.addr(), reply)));
    let result = callback(handle);
    // This only fails if the callback has already freed the reply.
    let _ = free_handle(handle);
    result
}

fn free_handle(reply: *const pinfold_reply_t) -> Result<(), Failure> {
    CALLBACK_REPLIES
        .with_borrow_mut(|replies| replies.retain(|(handle, _)| *handle != reply.addr()));
    registry::remove::<Reply>(reply).map(drop)
}

fn find(reply: *const pinfold_reply_t) -> Result<Arc<Reply>, Failure> {
    let cached = CALLBACK_REPLIES.with_borrow(|replies| {
        let innermost = replies.last().filter(|(handle, _)| *handle == reply.addr());
        innermost.map(|(_, reply)| reply.clone())
    });
    cached.map_or_else(|| registry::get::<Reply>(reply), Ok)
}

/// Applies `read` to a reply. Returns `fallback` if the handle is invalid.
pub(crate) fn field<T>(
    reply: *const pinfold_reply_t,
    fallback: T,
    read: impl FnOnce(&Reply) -> T,
) -> T {
    match catch_panic(|| Ok(read(&*find(reply)?))) {
        Ok(value) => value,
        Err(failure) => {
            set_last_error(&failure);
            fallback
        }
    }
}

pub(crate) fn pointer(text: Option<&CString>) -> *const c_char {
    text.map_or(ptr::null(), |text| text.as_ptr())
}

/// Frees a reply from a blocking call and invalidates all pointers obtained from it. Does nothing
/// if `reply` is NULL. Replies that are passed to a callback are freed automatically.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_free(reply: *mut pinfold_reply_t) -> pinfold_status_t {
    guard(|| free_handle(reply))
}

/// Returns `PINFOLD_OK` if the operation succeeded, and its error code otherwise. Returns
/// `PINFOLD_ERR_INVALID_HANDLE` if `reply` is NULL or has been freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_status(reply: *const pinfold_reply_t) -> pinfold_status_t {
    field(reply, INVALID_HANDLE, Reply::status)
}

/// Returns a human-readable error message, or an empty string if the operation succeeded. The
/// string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_message(reply: *const pinfold_reply_t) -> *const c_char {
    field(reply, c"".as_ptr(), |reply| {
        reply.failure.as_ref().map_or(c"".as_ptr(), |failure| failure.message.as_ptr())
    })
}

/// Returns the path involved in the error, or NULL if there is none. The string is valid until the
/// reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_error_path(reply: *const pinfold_reply_t) -> *const c_char {
    field(reply, ptr::null(), |reply| {
        pointer(reply.failure.as_ref().and_then(|failure| failure.path.as_ref()))
    })
}

/// Returns a `PINFOLD_OUTCOME_*` value that indicates whether a failed operation may have taken
/// effect. Use the outcome rather than the status to decide whether to retry.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_outcome(reply: *const pinfold_reply_t) -> i32 {
    field(reply, 0, |reply| reply.failure.as_ref().map_or(0, |failure| failure.outcome))
}

/// Returns the index of the operation that caused a multi to fail, or -1 for any other reply.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_op_index(reply: *const pinfold_reply_t) -> i32 {
    field(reply, -1, |reply| {
        let index = reply.failure.as_ref().and_then(|failure| failure.op_index);
        index.and_then(|index| i32::try_from(index).ok()).unwrap_or(-1)
    })
}

/// Returns the operation's ticket. The tickets of a client increase in call order. If the operation
/// set a watch, the ticket is also the watch ID that `pinfold_client_remove_watches` takes.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_ticket(reply: *const pinfold_reply_t) -> u64 {
    field(reply, 0, |reply| reply.ticket)
}

/// Returns the path of the znode that was created, or that represents a persistent node or an
/// acquired resource. Returns NULL if there is none. The path is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_path(reply: *const pinfold_reply_t) -> *const c_char {
    field(reply, ptr::null(), |reply| pointer(reply.path.as_ref()))
}

/// Copies the znode's stat to `*stat` and returns 1. `stat` may be NULL. If the reply has no stat,
/// returns 0 and leaves `*stat` unchanged. For `pinfold_client_exists`, a result of 0 means that
/// the znode does not exist.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_stat(
    reply: *const pinfold_reply_t,
    stat: Option<&mut MaybeUninit<pinfold_stat_t>>,
) -> i32 {
    field(reply, 0, |reply| copy_out(reply.stat, stat))
}

pub(crate) fn copy_out<T>(value: Option<T>, target: Option<&mut MaybeUninit<T>>) -> i32 {
    let found = value.is_some();
    if let Some(value) = value
        && let Some(target) = target
    {
        target.write(value);
    }
    found.into()
}

/// Returns the reply's data, and stores its length in `*length` unless `length` is NULL. Depending
/// on the operation, this is the data of a znode, leader or queue item, the payload or result of a
/// task, or the ID of a master.
///
/// The data is not NUL-terminated and is valid until the reply is freed. Returns NULL with length 0
/// if the reply has no data or the znode's data is null.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_data(
    reply: *const pinfold_reply_t,
    length: Option<&mut MaybeUninit<usize>>,
) -> *const u8 {
    let (data, count) = field(reply, (ptr::null(), 0), |reply| {
        reply.data.as_ref().map_or((ptr::null(), 0), |data| (data.as_ptr(), data.len()))
    });
    if let Some(length) = length {
        length.write(count);
    }
    data
}

/// Returns the number of children in a reply from `pinfold_client_get_children`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_child_count(reply: *const pinfold_reply_t) -> usize {
    field(reply, 0, |reply| reply.names.len())
}

/// Returns the name of the child at `index`, without the parent's path, or NULL if `index` is out
/// of range. Children are in no particular order. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_child(
    reply: *const pinfold_reply_t,
    index: usize,
) -> *const c_char {
    field(reply, ptr::null(), |reply| pointer(reply.names.get(index)))
}

/// Returns the length of a list of paths or names, such as from `pinfold_client_get_ephemerals`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_path_count(reply: *const pinfold_reply_t) -> usize {
    field(reply, 0, |reply| reply.paths.len())
}

/// Returns the path or name at `index`, or NULL if `index` is out of range. The paths from
/// `pinfold_client_get_ephemerals` are sorted. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_path_at(
    reply: *const pinfold_reply_t,
    index: usize,
) -> *const c_char {
    field(reply, ptr::null(), |reply| pointer(reply.paths.get(index)))
}

/// Returns the count from `pinfold_client_get_all_children_number`, or -1 for any other reply.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_all_children_number(reply: *const pinfold_reply_t) -> i32 {
    field(reply, -1, |reply| reply.count.unwrap_or(-1))
}

/// Returns the number of identities in a reply from `pinfold_client_who_am_i`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_identity_count(reply: *const pinfold_reply_t) -> usize {
    field(reply, 0, |reply| reply.identities.len())
}

/// Returns the authentication scheme of the identity at `index`, or NULL if `index` is out of
/// range. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_identity_scheme(
    reply: *const pinfold_reply_t,
    index: usize,
) -> *const c_char {
    field(reply, ptr::null(), |reply| {
        pointer(reply.identities.get(index).map(|identity| &identity.scheme))
    })
}

/// Returns the user of the identity at `index`, in its scheme's format and without any secrets.
/// Returns NULL if `index` is out of range. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_identity_user(
    reply: *const pinfold_reply_t,
    index: usize,
) -> *const c_char {
    field(reply, ptr::null(), |reply| {
        pointer(reply.identities.get(index).map(|identity| &identity.user))
    })
}

/// Returns the number of ACL entries in a reply from `pinfold_client_get_acl`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_acl_count(reply: *const pinfold_reply_t) -> usize {
    field(reply, 0, |reply| reply.acl.len())
}

/// Copies the ACL entry at `index` to `*acl` and returns 1. If `index` is out of range, returns 0
/// and leaves `*acl` unchanged. The entry's strings are valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_acl(
    reply: *const pinfold_reply_t,
    index: usize,
    acl: Option<&mut MaybeUninit<pinfold_acl_t>>,
) -> i32 {
    field(reply, 0, |reply| {
        let entry = reply.acl.get(index).map(|entry| pinfold_acl_t {
            perms: entry.perms,
            scheme: entry.scheme.as_ptr(),
            id: entry.id.as_ptr(),
        });
        copy_out(entry, acl)
    })
}

/// Returns the handle of the recipe that the operation started, or 0 if it started none. The recipe
/// can be a leadership, claim, master or worker, for example. The handle can only be used with the
/// same client, and is valid until the recipe ends.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_recipe(reply: *const pinfold_reply_t) -> u64 {
    field(reply, 0, |reply| reply.recipe)
}

/// Returns the fencing token, which increases with each new leader or holder. Returns 0 if the
/// reply has no token. For `pinfold_election_leader`, 0 means that there is no leader.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_token(reply: *const pinfold_reply_t) -> i64 {
    field(reply, 0, |reply| reply.token)
}

/// Returns the ID of the submitted, claimed or finished task, or the name of a partitioner's item.
/// Returns NULL if the reply has neither. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_task(reply: *const pinfold_reply_t) -> *const c_char {
    field(reply, ptr::null(), |reply| pointer(reply.task.as_ref()))
}

/// Returns the ID of the worker that processed the task, or the ID of a group member. Returns NULL
/// if the reply has neither. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_worker(reply: *const pinfold_reply_t) -> *const c_char {
    field(reply, ptr::null(), |reply| pointer(reply.worker.as_ref()))
}

/// Returns the task's attempt number, which starts at 1, or 0 if the reply has none.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_attempt(reply: *const pinfold_reply_t) -> u32 {
    field(reply, 0, |reply| reply.attempt)
}

/// Returns 1 if a participant of a lock, semaphore or election is a holder, and 0 if it is waiting.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_holds(reply: *const pinfold_reply_t) -> i32 {
    field(reply, 0, |reply| reply.holds.into())
}

/// Returns a numeric result, such as the value of a counter, the length of a queue, the priority of
/// an item or the capacity of a member. A boolean result is returned as 1 or 0.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_number(reply: *const pinfold_reply_t) -> i64 {
    field(reply, 0, |reply| reply.number)
}

/// Returns the state of a job, which is `waiting`, `assigned`, `done` or `dead`, or NULL for other
/// replies. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_state(reply: *const pinfold_reply_t) -> *const c_char {
    field(reply, ptr::null(), |reply| pointer(reply.state.as_ref()))
}

/// Returns the cause of a task's failure, which is `failed`, `vanished`, `deadline`, `cancelled` or
/// `unreadable`, or NULL. Error replies can have one. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_cause(reply: *const pinfold_reply_t) -> *const c_char {
    field(reply, ptr::null(), |reply| pointer(reply.cause.as_ref()))
}

/// Returns a human-readable description of a task's failure, or NULL if there is none. The string
/// is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_reason(reply: *const pinfold_reply_t) -> *const c_char {
    field(reply, ptr::null(), |reply| pointer(reply.reason.as_ref()))
}

/// Returns a schedule's name or a task's function name. An unnamed task yields an empty string.
/// Returns NULL for other replies. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_name(reply: *const pinfold_reply_t) -> *const c_char {
    field(reply, ptr::null(), |reply| pointer(reply.name.as_ref()))
}

/// Returns the stack trace of the last exception that a task's handler threw, or an empty string if
/// there is none. Returns NULL for other replies. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_trace(reply: *const pinfold_reply_t) -> *const c_char {
    field(reply, ptr::null(), |reply| pointer(reply.trace.as_ref()))
}

/// Returns the numeric field called `name`, such as `ended_ms` of a dead letter or
/// `oldest_waiting_ms` of a queue's metrics. Booleans are returned as 1 or 0. Returns -1 if the
/// reply has no such field.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_figure(reply: *const pinfold_reply_t, name: CText) -> i64 {
    field(reply, -1, |reply| {
        let name = name.optional("name").ok().flatten().unwrap_or_default();
        reply.numbers.iter().find(|(key, _)| *key == name).map_or(-1, |(_, number)| *number)
    })
}

/// Returns the string field called `name`, such as `cron` of a schedule, or NULL if the reply has
/// no such field. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_text(reply: *const pinfold_reply_t, name: CText) -> *const c_char {
    field(reply, ptr::null(), |reply| {
        let name = name.optional("name").ok().flatten().unwrap_or_default();
        pointer(reply.texts.iter().find(|(key, _)| *key == name).map(|(_, text)| text))
    })
}

/// Returns the number of items in a reply that holds a list, such as the participants of a lock.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_item_count(reply: *const pinfold_reply_t) -> usize {
    field(reply, 0, |reply| reply.items.0.len())
}

/// Returns the list item at `index`, or NULL if `index` is out of range. Read the item with the
/// `pinfold_reply_*` functions. The item is valid until `reply` is freed, and must not be freed
/// separately.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_item(
    reply: *const pinfold_reply_t,
    index: usize,
) -> *const pinfold_reply_t {
    field(reply, ptr::null(), |reply| {
        reply.items.0.get(index).map_or(ptr::null(), |handle| without_provenance(*handle))
    })
}

/// Copies the counts of a task queue to `*counts` and returns 1. If the reply has no counts,
/// returns 0 and leaves `*counts` unchanged.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_counts(
    reply: *const pinfold_reply_t,
    counts: Option<&mut MaybeUninit<pinfold_counts_t>>,
) -> i32 {
    field(reply, 0, |reply| copy_out(reply.counts, counts))
}

/// Stores a handle to `reply` in `target`. Does nothing if the C caller passed NULL for `target`.
pub(crate) fn store_reply(
    mut reply: Reply,
    target: Option<&mut MaybeUninit<*mut pinfold_reply_t>>,
) {
    if let Some(target) = target {
        // The data may be a slice of a much larger buffer. Copy it so that a long-lived reply does
        // not keep that buffer alive.
        reply.data = reply.data.map(|data| Bytes::copy_from_slice(&data));
        target.write(registry::insert(Arc::new(reply)));
    }
}
