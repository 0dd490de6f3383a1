//! The handle, callback, event and option types that are exported to C.

use std::ffi::{c_char, c_void};
use std::ptr;

use pinfold_glue::Stat;

use crate::generated::options::pinfold_client_options_t;

/// The status of a call. 0 means success, and a negative value is an error code. An error code is
/// usually a `PINFOLD_ERR_*` value, but a newer server can return codes that this library does not
/// define.
pub type pinfold_status_t = i32;

/// A handle to a client, which owns one session and its callbacks.
pub struct pinfold_client_t {
    _opaque: (),
}

/// A handle to the reply of an operation, which holds either a result or an error.
pub struct pinfold_reply_t {
    _opaque: (),
}

/// A handle to a list of operations that are applied atomically.
pub struct pinfold_multi_t {
    _opaque: (),
}

/// A handle to a list of reads that are sent in a single request.
pub struct pinfold_multi_read_t {
    _opaque: (),
}

/// A handle to a JSON document, for exchanging tasks and results with programs in other languages.
///
/// Locations in a document are addressed with JSON pointers. For example, `/sizes/0` is the first
/// element of the field `sizes`, and the empty string is the whole document. In a field name, write
/// `~1` for a slash and `~0` for a tilde.
pub struct pinfold_json_t {
    _opaque: (),
}

/// A handle to an application, which submits and runs the jobs of one queue.
pub struct pinfold_app_t {
    _opaque: (),
}

/// A handle to one attempt of a job. It is valid on any thread, until its handler returns.
pub struct pinfold_attempt_t {
    _opaque: (),
}

/// A handle to a submitted job.
pub struct pinfold_job_t {
    _opaque: (),
}

/// Runs one attempt of a job. The handlers of an App run on several threads at once.
///
/// If the handler returns `PINFOLD_OK`, the document from `pinfold_attempt_result` becomes the
/// job's result. Any other status fails the attempt, which is retried after the job's backoff. To
/// choose the reason and the retry, return `pinfold_attempt_fail(...)`.
pub type pinfold_handler_fn = Option<
    extern "C-unwind" fn(
        user_data: *mut c_void,
        attempt: *mut pinfold_attempt_t,
    ) -> pinfold_status_t,
>;

/// A handle to an embedded server.
pub struct pinfold_server_t {
    _opaque: (),
}

/// Destroys a `user_data` pointer. The library calls this function exactly once for each
/// `user_data` that it receives, after the last callback that uses it.
///
/// The function normally runs on the thread that runs the callbacks. There are two exceptions:
///
/// - If the call that received the `user_data` fails, the function can run inside that call.
/// - A blocking `pinfold_client_remove_watches` runs the function on the calling thread, unless the
///   watch's callback is running.
pub type pinfold_destroy_fn = Option<extern "C" fn(user_data: *mut c_void)>;

/// Receives the reply to an asynchronous operation. The library owns the reply, which is valid only
/// until the callback returns.
pub type pinfold_reply_fn =
    Option<extern "C" fn(user_data: *mut c_void, reply: *const pinfold_reply_t)>;

/// Receives a watch event. The event and its strings are valid only until the callback returns.
pub type pinfold_watch_fn =
    Option<extern "C" fn(user_data: *mut c_void, event: &pinfold_watch_event_t)>;

/// Receives a recipe event. The event and its data are valid only until the callback returns.
pub type pinfold_recipe_fn =
    Option<extern "C" fn(user_data: *mut c_void, event: &pinfold_recipe_event_t)>;

/// Receives a session state change, where `state` is a `PINFOLD_SESSION_STATE_*` value. The
/// callback may use, close or free `client`.
pub type pinfold_state_fn =
    Option<extern "C" fn(user_data: *mut c_void, client: *mut pinfold_client_t, state: i32)>;

/// Receives a log record. `level` is a `PINFOLD_LOG_LEVEL_*` value, and `source` names the
/// component that wrote the record (`client`, `recipes` or `server`). The strings are valid only
/// until the callback returns.
pub type pinfold_log_fn = Option<
    extern "C" fn(
        user_data: *mut c_void,
        level: i32,
        source: *const c_char,
        message: *const c_char,
    ),
>;

/// The callback of a watch. The library copies this struct during the call that sets the watch.
///
/// `user_data` is destroyed after a one-shot watch fires, when the watch is removed, or when the
/// client is closed. A watch that is removed by path first receives a `PINFOLD_EVENT_*_REMOVED`
/// event.
///
/// A read replaces the one-shot watch that has the same `callback` and `user_data`, path and kind
/// (data or children), so a change causes one call. Only the newest watch ID stays valid. `destroy`
/// still runs once for each read, so shared `user_data` needs a reference count, or no `destroy`.
/// For the replaced watch, it runs when the new read completes. If that read is blocking and has
/// the same `destroy`, it runs when the new watch ends instead. A blocking read can also postpone
/// the `destroy` calls of asynchronous reads that repeated the watcher just before it, if their
/// replies have not been delivered yet.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct pinfold_watcher_t {
    /// The function to call for each event. Must not be NULL.
    pub callback: pinfold_watch_fn,
    /// The first argument of `callback`.
    pub user_data: *mut c_void,
    /// The function that destroys `user_data`, or NULL if no cleanup is needed.
    pub destroy: pinfold_destroy_fn,
}

/// The callback of a recipe. The library copies this struct during the call that starts the recipe.
///
/// `user_data` is destroyed after the recipe's last event, `PINFOLD_RECIPE_EVENT_ENDED`, or when
/// the client is closed.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct pinfold_listener_t {
    /// The function to call for each event. Must not be NULL.
    pub callback: pinfold_recipe_fn,
    /// The first argument of `callback`.
    pub user_data: *mut c_void,
    /// The function that destroys `user_data`, or NULL if no cleanup is needed.
    pub destroy: pinfold_destroy_fn,
}

/// The metadata of a znode, with the same fields as ZooKeeper's `Stat`. The layout of this struct
/// never changes.
#[repr(C)]
#[derive(Clone, Copy, Default, Debug, PartialEq)]
pub struct pinfold_stat_t {
    /// The zxid of the transaction that created the znode.
    pub czxid: i64,
    /// The zxid of the transaction that last modified the data.
    pub mzxid: i64,
    /// The creation time, in milliseconds since the Unix epoch.
    pub ctime: i64,
    /// The time at which the data was last modified, in milliseconds since the Unix epoch.
    pub mtime: i64,
    /// The number of changes to the data.
    pub version: i32,
    /// The number of changes to the list of children.
    pub cversion: i32,
    /// The number of changes to the ACL.
    pub aversion: i32,
    /// The length of the data, in bytes.
    pub data_length: i32,
    /// The ID of the session that owns the znode, or 0 if the znode is not ephemeral.
    pub ephemeral_owner: i64,
    /// The zxid of the transaction that last changed the list of children.
    pub pzxid: i64,
    /// The number of children.
    pub num_children: i32,
    /// Reserved. This field is always 0.
    pub reserved: i32,
}

impl From<&Stat> for pinfold_stat_t {
    fn from(stat: &Stat) -> pinfold_stat_t {
        pinfold_stat_t {
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            cversion: stat.cversion,
            aversion: stat.aversion,
            data_length: stat.data_length,
            ephemeral_owner: stat.ephemeral_owner,
            pzxid: stat.pzxid,
            num_children: stat.num_children,
            reserved: 0,
        }
    }
}

/// An entry of an access control list (ACL). The layout of this struct never changes.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct pinfold_acl_t {
    /// The granted permissions, as a bitwise OR of `PINFOLD_PERM_*` values.
    pub perms: i32,
    /// The authentication scheme: `world`, `auth`, `digest`, `ip`, `x509` or `sasl`.
    pub scheme: *const c_char,
    /// The identity that the entry applies to, in the format that the scheme defines.
    pub id: *const c_char,
}

/// A watch event. Future versions may add fields at the end, so use `size` to check which fields
/// are present.
#[repr(C)]
pub struct pinfold_watch_event_t {
    /// The size of this struct in the library, in bytes.
    pub size: usize,
    /// The ticket of the operation that set the watch. See `pinfold_reply_ticket`.
    pub watch: u64,
    /// The type of the event, as a `PINFOLD_EVENT_*` value.
    pub kind: i32,
    /// The path of the znode that changed.
    pub path: *const c_char,
    /// The zxid of the change, or -1 if the server did not report it.
    pub zxid: i64,
}

/// A recipe event. Fields that do not apply to the event are 0 or empty, and pointers are never
/// NULL. Future versions may add fields at the end, so use `size` to check which fields are
/// present.
#[repr(C)]
pub struct pinfold_recipe_event_t {
    /// The size of this struct in the library, in bytes.
    pub size: usize,
    /// The handle of the recipe that emitted the event. See `pinfold_reply_recipe`.
    pub recipe: u64,
    /// The type of the event, as a `PINFOLD_RECIPE_EVENT_*` value.
    pub kind: i32,
    /// The ID of the task.
    pub task: *const c_char,
    /// The ID of the worker or group member.
    pub worker: *const c_char,
    /// The event's data, such as the task's payload for `PINFOLD_RECIPE_EVENT_ASSIGNED`. The data
    /// is not NUL-terminated.
    pub payload: *const u8,
    /// The length of `payload`, in bytes.
    pub payload_length: usize,
    /// The attempt number for `PINFOLD_RECIPE_EVENT_ASSIGNED`, starting at 1.
    pub attempt: u32,
    /// The fencing token, for events such as `PINFOLD_RECIPE_EVENT_MASTER_ELECTED`.
    pub token: i64,
    /// The reason for a failure. This field is set when a resource is lost, a task fails or the
    /// recipe ends with an error.
    pub reason: *const c_char,
    /// The path of the znode, for cache and persistent node events.
    pub path: *const c_char,
    /// The affected item, for partitioner events.
    pub item: *const c_char,
    /// The task's metadata for `PINFOLD_RECIPE_EVENT_ASSIGNED`, as `name=value` strings in the
    /// order of their names.
    pub metadata: *const *const c_char,
    /// The number of elements in `metadata`.
    pub metadata_count: usize,
    /// The error that ended the recipe for `PINFOLD_RECIPE_EVENT_ENDED`, or `PINFOLD_OK`.
    pub status: pinfold_status_t,
}

/// A summary of a task queue. It contains the number of tasks in each state and the number of
/// workers, and indicates whether the queue has a master.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct pinfold_counts_t {
    /// The number of tasks that are waiting for a worker.
    pub waiting: u32,
    /// The number of tasks that are assigned to a worker.
    pub assigned: u32,
    /// The number of tasks that have a committed result.
    pub done: u32,
    /// The number of dead letters.
    pub dead: u32,
    /// The number of live workers.
    pub workers: u32,
    /// 1 if the queue has a master, and 0 otherwise. `pinfold_reply_data` returns the master's ID.
    pub has_master: u32,
}

/// A borrowed byte buffer.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct pinfold_bytes_t {
    /// A pointer to the first byte. NULL with length 0 means empty data.
    pub data: *const c_void,
    /// The length of `data`, in bytes.
    pub length: usize,
}

/// The callback mode in which the library runs callbacks on a dedicated thread for each client.
pub(crate) const CALLBACKS_THREAD: i32 = 0;
/// The callback mode in which callbacks run on the application's thread, inside
/// `pinfold_client_poll`.
pub(crate) const CALLBACKS_POLL: i32 = 1;

/// Options for starting an embedded server. Initialize the struct with
/// `pinfold_server_options_init`, then override the fields that you need. Strings must stay valid
/// until the call that takes the options returns. Future versions only add fields at the end.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct pinfold_server_options_t {
    /// The size of this struct in the caller's header, in bytes. The init function sets it.
    pub size: usize,
    /// The `host:port` address to listen on, or NULL to use a free port on the loopback interface.
    pub listen: *const c_char,
    /// The data directory, or NULL to use a temporary directory that is deleted when the server is
    /// freed.
    pub data_dir: *const c_char,
    /// The length of a tick, in milliseconds. Session timeouts are limited to between 2 and 20
    /// ticks. Defaults to 2,000.
    pub tick_time_ms: u32,
    /// Additional zoo.cfg settings or Java system properties, or NULL for none. Each string has the
    /// form `name=value`, such as `extendedTypesEnabled=true`.
    pub properties: *const *const c_char,
    /// The number of strings in `properties`.
    pub property_count: usize,
}

impl Default for pinfold_server_options_t {
    fn default() -> Self {
        pinfold_server_options_t {
            size: size_of::<Self>(),
            listen: ptr::null(),
            data_dir: ptr::null(),
            tick_time_ms: pinfold_glue::ServerOptions::default().tick_time_ms,
            properties: ptr::null(),
            property_count: 0,
        }
    }
}

/// Options for creating an App. Initialize the struct with `pinfold_app_options_init`, then
/// override the fields that you need. Pointers must stay valid until `pinfold_app_new` returns.
/// Future versions only add fields at the end.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct pinfold_app_options_t {
    /// The size of this struct in the caller's header, in bytes. The init function sets it.
    pub size: usize,
    /// The options of the App's sessions, or NULL for the defaults. The `PINFOLD_*` variables
    /// supply the hosts, credentials, TLS files and default ACL that are NULL. An App has no
    /// callbacks, so `callbacks`, `on_state` and `host_silence_ms` must have their defaults.
    pub client: *const pinfold_client_options_t,
    /// How long results are kept, in milliseconds. 0 means one day, and a negative value forever.
    pub keep_results_ms: i64,
    /// How long failed and cancelled jobs are kept, in milliseconds. 0 or a negative value means
    /// forever.
    pub keep_failed_ms: i64,
    /// The number of results above which the oldest are deleted. 0 means no limit.
    pub max_results: u64,
    /// The abilities of the App's workers, which are matched against each job's `needs`.
    pub abilities: *const *const c_char,
    /// The number of strings in `abilities`.
    pub ability_count: usize,
    /// Nonzero if the program handles SIGTERM and SIGINT itself, and calls `pinfold_app_stop`.
    pub leave_signals: i32,
    /// Reserved for a future option. Must be 0.
    pub reserved: i32,
    /// How long running handlers may continue when the worker stops, in milliseconds. 0 means 8
    /// seconds, and a negative value no limit.
    pub grace_ms: i64,
}

impl Default for pinfold_app_options_t {
    fn default() -> Self {
        pinfold_app_options_t {
            size: size_of::<Self>(),
            client: ptr::null(),
            keep_results_ms: 0,
            keep_failed_ms: 0,
            max_results: 0,
            abilities: ptr::null(),
            ability_count: 0,
            leave_signals: 0,
            reserved: 0,
            grace_ms: 0,
        }
    }
}

/// One term of leadership in `pinfold_election_run`, or one ownership of an item in
/// `pinfold_partitioner_run`. Future versions may add fields at the end, so use `size` to check
/// which fields are present.
#[repr(C)]
pub struct pinfold_term_t {
    /// The size of this struct in the library, in bytes.
    pub size: usize,
    /// The client that leads, or owns the item.
    pub client: *mut pinfold_client_t,
    /// The handle of the hold, for `pinfold_client_holds` and `pinfold_hold_write`.
    pub recipe: u64,
    /// The fencing token, which increases with each new leader or owner.
    pub token: i64,
    /// The path of the znode that exists only during this term, for a check in a multi.
    pub path: *const c_char,
}

/// Does a leader's work for one term, which is valid until the function returns. Returns
/// `PINFOLD_OK`, or the status of the call that failed.
pub type pinfold_lead_fn =
    Option<extern "C-unwind" fn(user_data: *mut c_void, term: &pinfold_term_t) -> pinfold_status_t>;

/// Options for `pinfold_election_run`. Set `size`, and zero the fields that you do not need, as in
/// `{.size = sizeof options, .stop_on_signals = 1}`. Future versions only add fields at the end.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct pinfold_election_options_t {
    /// The size of this struct in the caller's header, in bytes.
    pub size: usize,
    /// Data that other clients can read to identify this candidate, or NULL.
    pub data: *const c_void,
    /// The length of `data`, in bytes.
    pub data_length: usize,
    /// The naming scheme for the candidates' znodes, as a `PINFOLD_ELECTION_LAYOUT_*` value.
    pub layout: i32,
    /// Nonzero if SIGTERM and SIGINT act like `pinfold_election_stop`. This works on any thread.
    /// The signals get their previous actions back one second after the first, when the run ends,
    /// and in a forked child. After resigning, the run passes the first signal on to the
    /// application's own handler, if there is one.
    pub stop_on_signals: i32,
    /// Nonzero if the candidate has a `priority`. Without one, it has the priority 0.
    pub has_priority: i32,
    /// The priority, from 0 to 999. The highest one wins when leadership becomes vacant.
    pub priority: u32,
}

/// Does the work for one ownership of `item`. The item and the term are valid until the function
/// returns. Returns `PINFOLD_OK`, or the status of the call that failed.
pub type pinfold_partition_fn = Option<
    extern "C-unwind" fn(
        user_data: *mut c_void,
        item: *const c_char,
        term: &pinfold_term_t,
    ) -> pinfold_status_t,
>;

/// Options for `pinfold_partitioner_run`. Set `size`, and zero the fields that you do not need, as
/// in `{.size = sizeof options, .even = 1}`. Future versions only add fields at the end.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct pinfold_member_options_t {
    /// The size of this struct in the caller's header, in bytes.
    pub size: usize,
    /// The size of this member's share, relative to the other members. 0 means the default of 1.
    pub capacity: u32,
    /// Nonzero if each member's share must be within one item of its exact proportion. The default
    /// division is only proportional on average, but moves fewer items. The option has no effect
    /// unless every member has it and lists the same items.
    pub even: i32,
    /// Nonzero if SIGTERM and SIGINT act like `pinfold_partitioner_stop`. The signals are handled
    /// as for `stop_on_signals` in `pinfold_election_options_t`.
    pub stop_on_signals: i32,
    /// The data that this member publishes, such as its address, or NULL. `pinfold_watch_owners`
    /// reports it with each of the member's items.
    pub data: *const c_void,
    /// The length of `data`, in bytes.
    pub data_length: usize,
}

/// Receives the state of a znode. `data` and `stat` are NULL while the znode does not exist, and
/// are valid only until the callback returns. The data is not NUL-terminated.
pub type pinfold_data_fn = Option<
    extern "C" fn(
        user_data: *mut c_void,
        data: *const u8,
        length: usize,
        stat: *const pinfold_stat_t,
    ),
>;

/// Receives the sorted names of a znode's children, which are valid only until the callback
/// returns. `count` is 0 while the znode does not exist.
pub type pinfold_children_fn =
    Option<extern "C" fn(user_data: *mut c_void, names: *const *const c_char, count: usize)>;

/// The member that owns one item of a partitioner. Future versions only add fields at the end.
#[repr(C)]
pub struct pinfold_owner_t {
    /// The size of this struct in the library, in bytes.
    pub size: usize,
    /// The name of the item.
    pub item: *const c_char,
    /// The ID of the member.
    pub id: *const c_char,
    /// The data that the member has published. It is never NULL, and is not NUL-terminated.
    pub data: *const u8,
    /// The length of `data`, in bytes.
    pub data_length: usize,
    /// The fencing token of the member's hold on the item.
    pub token: i64,
}

/// Receives the owners of a partitioner's items, sorted by item as with `strcmp`. An item without
/// an owner is left out. The owners and their fields are valid only until the callback returns.
pub type pinfold_owners_fn = Option<
    extern "C" fn(user_data: *mut c_void, owners: *const *const pinfold_owner_t, count: usize),
>;

/// Receives the error that has ended a watch. `message` is valid only until the callback returns.
pub type pinfold_error_fn =
    Option<extern "C" fn(user_data: *mut c_void, status: pinfold_status_t, message: *const c_char)>;

/// Options for `pinfold_watch_data`, `pinfold_watch_children` and `pinfold_watch_owners`. Set
/// `size`, and zero the fields that you do not need. Future versions only add fields at the end.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct pinfold_watch_options_t {
    /// The size of this struct in the caller's header, in bytes.
    pub size: usize,
    /// The function to call if the watch cannot continue. If it is NULL, the error is logged, or
    /// printed to standard error if no log callback is set.
    pub on_error: pinfold_error_fn,
    /// The function that destroys the watch's `user_data`, or NULL if no cleanup is needed.
    pub destroy: pinfold_destroy_fn,
    /// The time limit for the first read, in milliseconds. 0 or a negative value means no limit.
    pub timeout_ms: i64,
    /// Nonzero if the call returns only after the first callback has returned.
    pub wait: i32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn struct_layouts_are_stable() {
        assert_eq!(size_of::<pinfold_stat_t>(), 72);
        assert_eq!(std::mem::offset_of!(pinfold_stat_t, ephemeral_owner), 48);
        assert_eq!(std::mem::offset_of!(pinfold_stat_t, num_children), 64);
        assert_eq!(size_of::<pinfold_counts_t>(), 24);
        assert_eq!(size_of::<pinfold_watcher_t>(), 3 * size_of::<usize>());
        assert_eq!(std::mem::offset_of!(pinfold_client_options_t, size), 0);
        assert_eq!(std::mem::offset_of!(pinfold_client_options_t, on_state), 64);
        assert_eq!(std::mem::offset_of!(pinfold_client_options_t, renew_session), 152);
        assert_eq!(std::mem::offset_of!(pinfold_client_options_t, unread_event_limit), 180);
        assert_eq!(std::mem::offset_of!(pinfold_member_options_t, data), 24);
        assert_eq!(std::mem::offset_of!(pinfold_server_options_t, size), 0);
        assert_eq!(std::mem::offset_of!(pinfold_watch_event_t, size), 0);
        assert_eq!(std::mem::offset_of!(pinfold_recipe_event_t, size), 0);
    }
}
