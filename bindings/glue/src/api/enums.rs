//! The enumerations of the API table. Variants use ZooKeeper's numeric values where those exist.

use super::{Enum, Variant};

const fn variant(name: &'static str, value: i32, doc: &'static str) -> Variant {
    Variant { name, value, doc }
}

pub(crate) static ENUMS: &[Enum] = &[
    Enum {
        name: "create_mode",
        doc: "The lifetime of a new znode, and whether it is sequential.",
        variants: &[
            variant("persistent", 0, "The znode exists until it is deleted."),
            variant("ephemeral", 1, "The znode is deleted when the session that created it ends."),
            variant(
                "persistent_sequential",
                2,
                "A persistent znode. The server appends a ten-digit sequence number to its name.",
            ),
            variant(
                "ephemeral_sequential",
                3,
                "An ephemeral znode. The server appends a ten-digit sequence number to its name.",
            ),
            variant(
                "container",
                4,
                "The server deletes the znode some time after its last child is deleted.",
            ),
            variant(
                "persistent_with_ttl",
                5,
                "The server deletes the znode once it has no children and its data has not been \
                 set for `ttl_ms` milliseconds.",
            ),
            variant(
                "persistent_sequential_with_ttl",
                6,
                "A znode with a TTL. The server appends a ten-digit sequence number to its name.",
            ),
        ],
    },
    Enum {
        name: "watch_mode",
        doc: "The scope of a persistent watch.",
        variants: &[
            variant("persistent", 0, "Watches the znode and its list of children."),
            variant("persistent_recursive", 1, "Watches the znode and all of its descendants."),
        ],
    },
    Enum {
        name: "watch_type",
        doc: "The types of watch to check for or remove on a znode.",
        variants: &[
            variant("children", 1, "One-shot watches on the list of children."),
            variant("data", 2, "One-shot watches on the data or the existence of the znode."),
            variant("any", 3, "All watches on the znode, including persistent watches."),
            variant("persistent", 4, "Persistent watches that are not recursive."),
            variant(
                "persistent_recursive",
                5,
                "Persistent watches that also cover the znode's descendants.",
            ),
        ],
    },
    Enum {
        name: "lock_mode",
        doc: "The type of access to acquire on a read-write lock.",
        variants: &[
            variant(
                "read",
                1,
                "Shared access. Several readers can hold the lock at the same time.",
            ),
            variant("write", 2, "Exclusive access. No other reader or writer can hold the lock."),
        ],
    },
    Enum {
        name: "lock_layout",
        doc: "The naming scheme for the znodes of a lock.",
        variants: &[
            variant("pinfold", 0, "Pinfold's native naming scheme."),
            variant(
                "curator",
                1,
                "Compatible with Curator's `InterProcessMutex` for a lock, and with its \
                 `InterProcessReadWriteLock` for a read-write lock.",
            ),
            variant("kazoo", 2, "Compatible with kazoo's `Lock`, `ReadLock` and `WriteLock`."),
        ],
    },
    Enum {
        name: "election_layout",
        doc: "The naming scheme for the znodes of an election.",
        variants: &[
            variant("pinfold", 0, "Pinfold's native naming scheme."),
            variant("curator_latch", 1, "Compatible with Curator's `LeaderLatch`."),
            variant("curator_selector", 2, "Compatible with Curator's `LeaderSelector`."),
            variant("kazoo", 3, "Compatible with kazoo's `Election`."),
        ],
    },
    Enum {
        name: "assignment_strategy",
        doc: "The strategy that a master uses to choose a worker for a job.",
        variants: &[
            variant(
                "least_loaded",
                0,
                "Chooses the worker with the lowest load relative to its capacity.",
            ),
            variant("round_robin", 1, "Chooses each worker in turn, in order of ID."),
            variant(
                "own",
                2,
                "Lets the application choose. The master emits a `worker_wanted` event for each \
                 job, and the application responds by calling `master_assign`.",
            ),
        ],
    },
    Enum {
        name: "missed_times",
        doc: "The policy for scheduled runs that were missed. A run is missed if no master is \
              available when it is due or during the following minute.",
        variants: &[
            variant("once", 0, "Submits a single job for the most recent missed run."),
            variant("all", 1, "Submits a job for each missed run, up to the 1,000 most recent."),
            variant("skip", 2, "Submits no jobs for missed runs."),
        ],
    },
    Enum {
        name: "tls_verify",
        doc: "How the client verifies the server's TLS certificate.",
        variants: &[
            variant(
                "full",
                1,
                "Requires a certificate that is signed by a trusted CA and matches the server's \
                 name.",
            ),
            variant(
                "ca",
                2,
                "Requires a certificate that is signed by a trusted CA, but does not check the \
                 name.",
            ),
            variant(
                "none",
                3,
                "Warning: an attacker on the network path can read and modify all traffic, because \
                 the client accepts any certificate.",
            ),
        ],
    },
    Enum {
        name: "event_kind",
        doc: "The type of change that triggered a watch.",
        variants: &[
            variant("created", 1, "The znode was created."),
            variant("deleted", 2, "The znode was deleted."),
            variant("data_changed", 3, "The znode's data was set."),
            variant("children_changed", 4, "A child of the znode was created or deleted."),
            variant(
                "data_watch_removed",
                5,
                "The data watch was removed by `remove_all_watches`. No further events follow.",
            ),
            variant(
                "child_watch_removed",
                6,
                "The child watch was removed by `remove_all_watches`. No further events follow.",
            ),
            variant(
                "persistent_watch_removed",
                7,
                "The persistent watch was removed by `remove_all_watches`, or by the client at \
                 `unread_event_limit`. In the second case, the event's zxid is -2. No further \
                 events follow.",
            ),
        ],
    },
    Enum {
        name: "session_state",
        doc: "The state of a client's session.",
        variants: &[
            variant("connecting", 0, "The client has not connected to a server yet."),
            variant("connected", 1, "The client is connected to a server."),
            variant("read_only", 2, "The client is connected to a read-only server."),
            variant(
                "suspended",
                3,
                "The connection was lost and the client is reconnecting. The session may still be \
                 alive.",
            ),
            variant(
                "expired",
                4,
                "The session has expired, and the server deletes its ephemeral znodes. This state \
                 is final unless the `renew_session` option is set.",
            ),
            variant(
                "auth_failed",
                5,
                "The server rejected the client's credentials. This state is final.",
            ),
            variant("closed", 6, "The client was closed. This state is final."),
        ],
    },
    Enum {
        name: "log_level",
        doc: "The severity of a log record.",
        variants: &[
            variant("error", 1, "A failure that Pinfold cannot recover from."),
            variant(
                "warning",
                2,
                "A problem that may need attention, such as a lost connection or an expired \
                 session.",
            ),
            variant("info", 3, "A normal but infrequent event, such as a new connection."),
            variant("debug", 4, "Detailed information for debugging."),
        ],
    },
    Enum {
        name: "outcome",
        doc: "Whether a failed call may have taken effect.",
        variants: &[
            variant("not_applied", 0, "The call changed nothing."),
            variant(
                "maybe_applied",
                1,
                "The call may have taken effect. Check the current state before retrying it.",
            ),
            variant(
                "session_over",
                2,
                "The session has ended, so the call cannot be retried in the same session.",
            ),
        ],
    },
    Enum {
        name: "recipe_event_kind",
        doc: "The type of an event emitted by a running recipe.",
        variants: &[
            variant(
                "leadership_lost",
                1,
                "This candidate lost leadership. Stop acting as the leader immediately.",
            ),
            variant(
                "lost",
                2,
                "This client lost a lock, permit, queue item, group membership or place in a \
                 double barrier. Stop the work that depends on it immediately.",
            ),
            variant(
                "leader_changed",
                3,
                "The leader changed. `data` is the new leader's data and `token` is its fencing \
                 token. `token` is 0 if there is no leader.",
            ),
            variant(
                "master_elected",
                10,
                "This master became the leader. `token` is its fencing token.",
            ),
            variant("master_deposed", 11, "This master lost leadership."),
            variant("worker_joined", 12, "A worker registered."),
            variant(
                "worker_left",
                13,
                "A worker stopped or lost its session. Its jobs are reassigned to other workers.",
            ),
            variant("task_assigned", 14, "A job was assigned to a worker."),
            variant(
                "task_reassigned",
                15,
                "A job was taken back from a worker that left or missed a deadline.",
            ),
            variant("task_completed", 16, "The result of a job was committed."),
            variant("task_dead", 17, "A job failed permanently and became a dead letter."),
            variant(
                "task_progress",
                18,
                "A worker reported progress on a job. `data` is the report.",
            ),
            variant(
                "worker_wanted",
                19,
                "The master needs a worker for `task`. Respond by calling `master_assign`. \
                 `payload` is a JSON object with the fields `task`, `priority`, `attempt`, \
                 `needs`, `size` and `workers`. Each element of `workers` has the fields `worker`, \
                 `load`, `capacity` and `abilities`.",
            ),
            variant(
                "assigned",
                20,
                "A job was assigned to this worker. Process the job, then complete it or fail it.",
            ),
            variant(
                "revoked",
                21,
                "A job was taken away from this worker. Stop working on the job.",
            ),
            variant(
                "session_lost",
                22,
                "The recipe's session has ended or may be about to expire. All of the recipe's \
                 work has been revoked. A watch on results or progress emits this event for any \
                 error that ends it, with its `error_code`, its `error_name` and its message in \
                 `reason`.",
            ),
            variant("session_renewed", 23, "The recipe resumed in a new session."),
            variant(
                "task_failed",
                24,
                "This worker failed an attempt at a job. `reason` describes the failure and \
                 `payload` is the stack trace.",
            ),
            variant("member_joined", 40, "`member` joined the group with `data` and `capacity`."),
            variant("member_updated", 41, "`member` has new `data`. `capacity` is also set."),
            variant("member_left", 42, "`member` left the group."),
            variant("node_added", 50, "A znode was added to the cache, with `data` and `mzxid`."),
            variant("node_changed", 51, "A cached znode has new `data` and a new `mzxid`."),
            variant("node_removed", 52, "A znode was deleted and removed from the cache."),
            variant("node_kept", 53, "The persistent node's znode exists. `token` is its `czxid`."),
            variant(
                "node_gone",
                54,
                "The persistent node's znode is missing and is being recreated.",
            ),
            variant(
                "node_waiting",
                55,
                "A znode with a different owner occupies the persistent node's path, so the recipe \
                 waits for it to be deleted. `ephemeral_owner` identifies the owner.",
            ),
            variant(
                "partition_gained",
                70,
                "This member acquired `item` and can start working on it. `token` is the fencing \
                 token.",
            ),
            variant(
                "partition_revoked",
                71,
                "`item` is being moved to another member. Finish working on the item, then release \
                 it.",
            ),
            variant(
                "partition_lost",
                72,
                "This member lost `item`. Stop working on the item immediately.",
            ),
            variant(
                "initialized",
                60,
                "The initial state has been delivered in full. Later events describe changes.",
            ),
            variant("ended", 30, "The recipe has ended. This is the last event on its handle."),
        ],
    },
];
