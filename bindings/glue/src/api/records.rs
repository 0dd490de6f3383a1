//! The record types used in results and events.

use super::{FieldType, Kind, RecordType};

const fn field(name: &'static str, kind: Kind, doc: &'static str) -> FieldType {
    FieldType { name, kind, doc, choices: &[], enumeration: None }
}

impl FieldType {
    const fn one_of(self, choices: &'static [&'static str]) -> FieldType {
        FieldType { choices, ..self }
    }

    const fn of_enum(self, name: &'static str) -> FieldType {
        FieldType { enumeration: Some(name), ..self }
    }
}

/// The result of `partitioner_next_item`. It is private to the bindings, so only the positions of
/// its fields are generated.
pub static OWNERSHIP: RecordType = RecordType {
    name: "ownership",
    doc: "One claim of a partitioner's item. It begins with the fields of a hold.",
    fields: &[
        field("recipe", Kind::Recipe, "The handle of the hold."),
        field("token", Kind::I64, "The fencing token, which increases with each new owner."),
        field("path", Kind::Path, "The path of the claim's znode."),
        field("item", Kind::Text, "The name of the item."),
        field("check_path", Kind::Path, "The path that a multi checks to depend on this claim."),
    ],
};

pub(crate) static RECORDS: &[RecordType] = &[
    RecordType {
        name: "stat",
        doc: "The metadata of a znode.",
        fields: &[
            field("czxid", Kind::I64, "The zxid of the transaction that created the znode."),
            field(
                "mzxid",
                Kind::I64,
                "The zxid of the transaction that last set the znode's data.",
            ),
            field(
                "ctime",
                Kind::I64,
                "The time when the znode was created, in milliseconds since the Unix epoch.",
            ),
            field(
                "mtime",
                Kind::I64,
                "The time when the data was last set, in milliseconds since the Unix epoch.",
            ),
            field("version", Kind::I32, "The number of changes to the znode's data."),
            field("cversion", Kind::I32, "The number of changes to the znode's list of children."),
            field("aversion", Kind::I32, "The number of changes to the znode's ACL."),
            field(
                "ephemeral_owner",
                Kind::I64,
                "The ID of the session that owns the znode, or 0 if the znode is not ephemeral.",
            ),
            field("data_length", Kind::I32, "The length of the data, in bytes."),
            field("num_children", Kind::I32, "The number of children."),
            field(
                "pzxid",
                Kind::I64,
                "The zxid of the transaction that last changed the list of children.",
            ),
        ],
    },
    RecordType {
        name: "acl",
        doc: "An entry of an access control list (ACL).",
        fields: &[
            field(
                "perms",
                Kind::I32,
                "The granted permissions, as a bit mask of read (1), write (2), create (4), delete \
                 (8) and admin (16).",
            ),
            field(
                "scheme",
                Kind::Text,
                "The authentication scheme: `world`, `auth`, `digest`, `ip`, `x509` or `sasl`.",
            ),
            field(
                "id",
                Kind::Text,
                "The identity that is granted the permissions, in the format of the scheme.",
            ),
        ],
    },
    RecordType {
        name: "identity",
        doc: "An identity that the server has authenticated for a connection.",
        fields: &[
            field(
                "scheme",
                Kind::Text,
                "The authentication scheme: `ip`, `digest`, `x509` or `sasl`.",
            ),
            field("user", Kind::Text, "The user name or address, without any secrets."),
        ],
    },
    RecordType {
        name: "created",
        doc: "The result of creating a znode.",
        fields: &[
            field(
                "path",
                Kind::Path,
                "The path of the new znode, including the sequence number if it is sequential.",
            ),
            field("stat", Kind::Stat, "The stat of the new znode."),
        ],
    },
    RecordType {
        name: "data",
        doc: "The data and stat of a znode.",
        fields: &[
            field(
                "data",
                Kind::NullableBytes,
                "The data of the znode, or null if null was stored.",
            ),
            field("stat", Kind::Stat, "The stat of the znode."),
        ],
    },
    RecordType {
        name: "children",
        doc: "The children and stat of a znode.",
        fields: &[
            field(
                "names",
                Kind::TextList,
                "The names of the children, without the parent's path and in no particular order.",
            ),
            field("stat", Kind::Stat, "The stat of the parent znode."),
        ],
    },
    RecordType {
        name: "acl_result",
        doc: "The ACL and stat of a znode.",
        fields: &[
            field("acl", Kind::AclList, "The entries of the ACL."),
            field("stat", Kind::Stat, "The stat of the znode."),
        ],
    },
    RecordType {
        name: "watch_event",
        doc: "An event delivered by a watch.",
        fields: &[
            field("kind", Kind::I32, "The type of change, as an `event_kind` value.")
                .of_enum("event_kind"),
            field("path", Kind::Path, "The path of the znode that changed."),
            field(
                "zxid",
                Kind::I64,
                "The zxid of the change, or -1 if the server did not report it.",
            ),
        ],
    },
    RecordType {
        name: "hold",
        doc: "A lock, permit, leadership or group membership that this client holds.",
        fields: &[
            field(
                "recipe",
                Kind::Recipe,
                "The handle to pass when releasing, resigning or leaving.",
            ),
            field("token", Kind::I64, "The fencing token, which increases with each new holder."),
            field(
                "path",
                Kind::Path,
                "The path of the holder's znode. Add a check of this znode to a multi to make its \
                 writes conditional on the hold.",
            ),
        ],
    },
    RecordType {
        name: "participant",
        doc: "A client that holds or is waiting for a lock, permit or leadership.",
        fields: &[
            field("data", Kind::Bytes, "The data that the participant supplied when it joined."),
            field(
                "token",
                Kind::I64,
                "The participant's fencing token, which applies once it is a holder.",
            ),
            field("path", Kind::Path, "The path of the participant's znode."),
            field(
                "holds",
                Kind::Bool,
                "Whether the participant is a holder. The other participants are waiting, in the \
                 order listed.",
            ),
        ],
    },
    RecordType {
        name: "member",
        doc: "A member of a group.",
        fields: &[
            field("id", Kind::Text, "The ID of the member, which is unique within the group."),
            field("data", Kind::Bytes, "The data that the member published."),
            field(
                "capacity",
                Kind::U32,
                "The amount of work that the member can take, relative to the other members.",
            ),
            field("token", Kind::I64, "The member's fencing token."),
        ],
    },
    RecordType {
        name: "leader",
        doc: "The current leader of an election.",
        fields: &[
            field("data", Kind::Bytes, "The data that the leader supplied when it campaigned."),
            field("token", Kind::I64, "The leader's fencing token."),
        ],
    },
    RecordType {
        name: "kept_node",
        doc: "The znode that a persistent node maintains.",
        fields: &[
            field(
                "path",
                Kind::Path,
                "The path of the znode, including the sequence number if it is sequential.",
            ),
            field(
                "token",
                Kind::I64,
                "The `czxid` of the znode, which increases each time the znode is recreated.",
            ),
        ],
    },
    RecordType {
        name: "partition",
        doc: "An item that a partitioner has assigned to a member.",
        fields: &[
            field("item", Kind::Text, "The name of the item."),
            field(
                "token",
                Kind::I64,
                "The fencing token, which increases with each new owner of the item.",
            ),
        ],
    },
    RecordType {
        name: "queue_item",
        doc: "An item in a queue.",
        fields: &[
            field("data", Kind::Bytes, "The data of the item."),
            field(
                "priority",
                Kind::U32,
                "The priority of the item. Lower values are delivered first.",
            ),
            field(
                "path",
                Kind::Path,
                "The path of the item's znode. The znode is deleted when the item is taken.",
            ),
        ],
    },
    RecordType {
        name: "consumption",
        doc: "An item of a locking queue that this client has locked for processing.",
        fields: &[
            field(
                "recipe",
                Kind::Recipe,
                "The handle to pass when completing or releasing the item.",
            ),
            field(
                "token",
                Kind::I64,
                "The fencing token, which increases with each new consumer of the item.",
            ),
            field("path", Kind::Path, "The path of the znode that locks the item."),
            field("data", Kind::Bytes, "The data of the item."),
            field(
                "priority",
                Kind::U32,
                "The priority of the item. Lower values are delivered first.",
            ),
            field(
                "check_path",
                Kind::Path,
                "The znode to check in a multi to make its writes conditional on the hold. Do not \
                 check `path`, because the next consumer of the item reuses it.",
            ),
        ],
    },
    RecordType {
        name: "claim",
        doc: "A job that this client has claimed.",
        fields: &[
            field(
                "recipe",
                Kind::Recipe,
                "The handle to pass when completing, failing or releasing the job.",
            ),
            field("task", Kind::Text, "The ID of the job."),
            field("payload", Kind::Bytes, "The payload of the job."),
            field("attempt", Kind::U32, "The attempt number, starting at 1."),
            field(
                "token",
                Kind::I64,
                "The fencing token, which increases each time the job is assigned or claimed.",
            ),
            field(
                "name",
                Kind::Text,
                "The name of the job's handler, or empty if the job is unnamed.",
            ),
        ],
    },
    RecordType {
        name: "task_result",
        doc: "The committed result of a job.",
        fields: &[
            field("task", Kind::Text, "The ID of the job."),
            field("attempt", Kind::U32, "The number of the attempt that succeeded, starting at 1."),
            field("worker", Kind::Text, "The ID of the worker that completed the job."),
            field("result", Kind::Bytes, "The result that the worker committed."),
        ],
    },
    RecordType {
        name: "task_status",
        doc: "The state of a job and the outcome of its last attempt.",
        fields: &[
            field("task", Kind::Text, "The ID of the job."),
            field(
                "state",
                Kind::Text,
                "The state of the job, one of `waiting`, `assigned`, `done` or `dead`.",
            )
            .one_of(&["waiting", "assigned", "done", "dead"]),
            field(
                "attempt",
                Kind::U32,
                "The number of the next attempt for a waiting job, the current attempt for an \
                 assigned job, or the last attempt for a finished job.",
            ),
            field(
                "worker",
                Kind::Text,
                "The ID of the worker that is processing or has finished the job, or empty if \
                 there is no such worker.",
            ),
            field(
                "cause",
                Kind::Text,
                "The reason why the job became a dead letter or its previous attempt failed, one \
                 of `failed`, `vanished`, `deadline`, `cancelled` or `unreadable`. Empty if no \
                 attempt has failed.",
            )
            .one_of(&["failed", "vanished", "deadline", "cancelled", "unreadable", ""]),
            field("reason", Kind::Text, "A human-readable description of the failure."),
            field(
                "waits_for",
                Kind::Text,
                "The reason why a waiting job is unassigned: it is not due yet, the queue is \
                 paused, or no registered worker can process it. Empty if the job is only waiting \
                 for its turn. For an assigned job, this is empty once the worker has started it.",
            ),
        ],
    },
    RecordType {
        name: "queue_counts",
        doc: "The number of jobs in each state, and the workers and master of a queue.",
        fields: &[
            field("waiting", Kind::U32, "The number of jobs that are waiting for a worker."),
            field("assigned", Kind::U32, "The number of jobs that are assigned to a worker."),
            field("done", Kind::U32, "The number of jobs that have a committed result."),
            field("dead", Kind::U32, "The number of dead letters."),
            field("workers", Kind::U32, "The number of live workers."),
            field(
                "master",
                Kind::NullableBytes,
                "The ID of the leading master, or null if there is no master.",
            ),
        ],
    },
    RecordType {
        name: "queue_metrics",
        doc: "The metrics of a task queue. Latencies cover the most recent jobs whose results are \
              still kept, up to 1,000 jobs.",
        fields: &[
            field("waiting", Kind::I64, "The number of waiting jobs, including delayed ones."),
            field("assigned", Kind::I64, "The number of jobs that are assigned to a worker."),
            field("done", Kind::I64, "The number of jobs that have a committed result."),
            field("dead", Kind::I64, "The number of dead letters."),
            field("workers", Kind::I64, "The number of live workers."),
            field("is_paused", Kind::Bool, "Whether the queue is paused."),
            field(
                "oldest_waiting_ms",
                Kind::I64,
                "The longest time for which a waiting job has been due, in milliseconds, or -1 if \
                 no job is due.",
            ),
            field(
                "waited_count",
                Kind::I64,
                "The number of jobs in the wait time statistics. Wait time runs from submission, \
                 or from the end of the last delay, to the start of the successful attempt.",
            ),
            field("waited_mean_ms", Kind::I64, "The mean wait time, in milliseconds."),
            field("waited_median_ms", Kind::I64, "The median wait time, in milliseconds."),
            field(
                "waited_p95_ms",
                Kind::I64,
                "The 95th percentile of the wait time, in milliseconds.",
            ),
            field("waited_max_ms", Kind::I64, "The maximum wait time, in milliseconds."),
            field(
                "worked_count",
                Kind::I64,
                "The number of jobs in the processing time statistics. Processing time runs from \
                 the start of the successful attempt to its result.",
            ),
            field("worked_mean_ms", Kind::I64, "The mean processing time, in milliseconds."),
            field("worked_median_ms", Kind::I64, "The median processing time, in milliseconds."),
            field(
                "worked_p95_ms",
                Kind::I64,
                "The 95th percentile of the processing time, in milliseconds.",
            ),
            field("worked_max_ms", Kind::I64, "The maximum processing time, in milliseconds."),
            field(
                "done_bytes",
                Kind::I64,
                "The estimated total size of the stored results, in bytes.",
            ),
            field(
                "dead_bytes",
                Kind::I64,
                "The estimated total size of the dead letters, in bytes.",
            ),
            field(
                "delayed",
                Kind::I64,
                "The number of waiting jobs that are not due yet. It is an estimate if more than \
                 10,000 jobs or 16 MiB are waiting.",
            ),
        ],
    },
    RecordType {
        name: "dead_letter",
        doc: "The record of a job that failed permanently or was cancelled.",
        fields: &[
            field("task", Kind::Text, "The ID of the job."),
            field(
                "attempt",
                Kind::U32,
                "The number of the last attempt, or 0 if the znode was not a valid job record.",
            ),
            field(
                "worker",
                Kind::Text,
                "The ID of the worker that was processing the job, or empty if it was unassigned.",
            ),
            field(
                "cause",
                Kind::Text,
                "The reason why the job became a dead letter, one of `failed`, `vanished`, \
                 `deadline`, `cancelled` or `unreadable`.",
            )
            .one_of(&["failed", "vanished", "deadline", "cancelled", "unreadable"]),
            field("reason", Kind::Text, "A human-readable description of the failure."),
            field(
                "ended_ms",
                Kind::I64,
                "The time when the job became a dead letter, in milliseconds since the Unix epoch, \
                 or 0 if unknown.",
            ),
            field("payload", Kind::Bytes, "The payload that was submitted."),
            field(
                "name",
                Kind::Text,
                "The name of the job's handler, or empty if the job is unnamed.",
            ),
            field(
                "trace",
                Kind::Text,
                "The stack trace of the last exception that the handler threw, or empty if none \
                 was recorded.",
            ),
        ],
    },
    RecordType {
        name: "schedule",
        doc: "A schedule that submits jobs at recurring times.",
        fields: &[
            field("name", Kind::Text, "The name of the schedule."),
            field(
                "cron",
                Kind::Text,
                "The cron expression, or empty if the schedule uses a fixed interval.",
            ),
            field("zone", Kind::Text, "The time zone in which the cron expression is evaluated."),
            field(
                "every_ms",
                Kind::I64,
                "The interval between jobs, in milliseconds, or 0 for a cron schedule.",
            ),
            field(
                "missed",
                Kind::Text,
                "The policy for missed runs, as the name of a `missed_times` value.",
            )
            .of_enum("missed_times"),
            field("is_paused", Kind::Bool, "Whether the schedule is paused."),
            field(
                "last_ms",
                Kind::I64,
                "The due time of the last run that was submitted, in milliseconds since the Unix \
                 epoch, or 0 if the schedule has not run yet.",
            ),
            field(
                "next_ms",
                Kind::I64,
                "The due time of the next run, in milliseconds since the Unix epoch, or 0 while \
                 the schedule is paused.",
            ),
            field("payload", Kind::Bytes, "The payload of each job."),
        ],
    },
    RecordType {
        name: "waiting_task",
        doc: "A job for which the master needs a worker.",
        fields: &[
            field("task", Kind::Text, "The ID of the job."),
            field(
                "priority",
                Kind::I32,
                "The priority of the job, where higher is more urgent. The master has already \
                 taken the priority into account when selecting this job.",
            ),
            field("attempt", Kind::U32, "The attempt number, starting at 1."),
            field("needs", Kind::TextList, "The abilities that the worker must have."),
            field("size", Kind::U32, "The size of the payload, in bytes."),
        ],
    },
    RecordType {
        name: "free_worker",
        doc: "A worker that has spare capacity and the abilities that a job requires.",
        fields: &[
            field("worker", Kind::Text, "The ID of the worker."),
            field(
                "load",
                Kind::U32,
                "The number of jobs assigned to the worker, including assignments that are still \
                 in flight.",
            ),
            field(
                "capacity",
                Kind::U32,
                "The maximum number of jobs that the worker processes at the same time.",
            ),
            field("abilities", Kind::TextList, "The abilities of the worker."),
        ],
    },
    RecordType {
        name: "recipe_event",
        doc: "An event emitted by a running recipe. Fields that do not apply to the event's kind \
              are empty, null or 0.",
        fields: &[
            field("kind", Kind::I32, "The type of the event, as a `recipe_event_kind` value.")
                .of_enum("recipe_event_kind"),
            field("task", Kind::Text, "The ID of the job."),
            field("worker", Kind::Text, "The ID of the worker or group member."),
            field(
                "payload",
                Kind::Bytes,
                "The data of the event, which depends on its kind. For example, this is the job's \
                 payload for `assigned`, a JSON description of the job for `worker_wanted`, and \
                 the stack trace for `task_failed`.",
            ),
            field(
                "attempt",
                Kind::U32,
                "The attempt number of a job, starting at 1, or the capacity of a group member.",
            ),
            field(
                "token",
                Kind::I64,
                "The fencing token, for events such as `master_elected` and `assigned`. Cache and \
                 persistent node events carry a zxid or session ID instead.",
            ),
            field(
                "reason",
                Kind::Text,
                "The reason for a loss, a failed attempt or a dead letter, or the error that ended \
                 the recipe.",
            ),
            field(
                "path",
                Kind::Path,
                "The path of the znode, for cache and persistent node events.",
            ),
            field(
                "item",
                Kind::Text,
                "The name of the item for partitioner events, or the name of the job's handler for \
                 `assigned`.",
            ),
        ],
    },
];
