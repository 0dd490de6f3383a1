//! The options of a job, which every operation that submits jobs takes as its last arguments.

use super::{Arg, Default, Kind, OptionSet, opt};

pub(crate) static OPTION_SETS: &[OptionSet] = &[OptionSet {
    name: "submit_options",
    doc: "Options that control the scheduling, retries and deadlines of a job. The leading master \
          enforces the deadlines. In a queue without a master, the clients that claim jobs enforce \
          them.",
    options: SUBMIT_OPTIONS,
}];

const fn number(name: &'static str, kind: Kind, default: i64, doc: &'static str) -> Arg {
    opt(name, kind, Default::Number(default), doc)
}

/// The options accepted by every operation that submits jobs.
pub(crate) const SUBMIT_OPTIONS: &[Arg] = &[
    number(
        "max_attempts",
        Kind::U32,
        0,
        "The maximum number of attempts before the job becomes a dead letter. 0 uses the master's \
         setting, or 3 in a queue without a master.",
    ),
    number(
        "initial_backoff_ms",
        Kind::I64,
        1_000,
        "The delay after the first failed attempt{unit:, in milliseconds}.",
    ),
    opt(
        "backoff_factor",
        Kind::F64,
        Default::Real(2.0),
        "The factor by which the retry delay grows after each failed attempt. Must be at least 1.",
    ),
    number(
        "max_backoff_ms",
        Kind::I64,
        60_000,
        "The maximum delay between attempts{unit:, in milliseconds}. While it has the default \
         value, a longer initial delay replaces it.",
    ),
    number(
        "delay_ms",
        Kind::I64,
        0,
        "The time after submission before the job can be assigned{unit:, in milliseconds}.",
    ),
    number(
        "not_before_ms",
        Kind::I64,
        0,
        "The earliest time at which the job can be assigned, in milliseconds since the Unix epoch. \
         0 sets no such time.",
    ),
    number(
        "priority",
        Kind::I32,
        0,
        "The priority of the job. Higher priorities are assigned first, and jobs of equal priority \
         are assigned oldest first. Low-priority jobs are never starved indefinitely.",
    ),
    opt(
        "needs",
        Kind::TextList,
        Default::Empty,
        "The abilities that the job requires. Only a worker that has all of them receives the job.",
    ),
    opt(
        "key",
        Kind::Text,
        Default::Empty,
        "An idempotency key. While a job with this key is waiting or assigned, or its result or \
         dead letter is kept, submitting with the same key returns that job. If empty, the job has \
         no key.",
    ),
    number(
        "schedule_to_start_ms",
        Kind::I64,
        0,
        "How long the job may wait for a worker once it is due{unit:, in milliseconds}. After this \
         time it becomes a dead letter. {unset:0} means no limit.",
    ),
    number(
        "start_to_close_ms",
        Kind::I64,
        0,
        "The time limit for one attempt{unit:, in milliseconds}. After this time the job is \
         revoked and the attempt counts as failed. With {unset:0}, the job stays assigned for as \
         long as its worker is alive.",
    ),
    number(
        "heartbeat_ms",
        Kind::I64,
        0,
        "The maximum time between progress reports{unit:, in milliseconds}. After this time the \
         job is revoked and the attempt counts as failed. With {unset:0}, a hung worker is not \
         detected.",
    ),
    opt(
        "name",
        Kind::Text,
        Default::Empty,
        "The name of the handler for the job. Only a worker that has a handler with this name \
         receives the job. If empty, the unnamed handler is used.",
    ),
    opt(
        "limit_key",
        Kind::Text,
        Default::Empty,
        "The key for `max_running` and `max_starts`. Jobs with the same key share these limits, \
         which the master enforces across all workers. If empty, the job's name is the key.",
    ),
    number(
        "max_running",
        Kind::U32,
        0,
        "The maximum number of jobs with the same `limit_key` that run at once. {unset:0} means no \
         limit.",
    ),
    number(
        "max_starts",
        Kind::U32,
        0,
        "The maximum number of attempts with the same `limit_key` that start within any \
         `period_ms`. {unset:0} means no limit.",
    ),
    number(
        "period_ms",
        Kind::I64,
        0,
        "The period of `max_starts`{unit:, in milliseconds}. The two options must be set together.",
    ),
    opt(
        "metadata",
        Kind::Properties,
        Default::Empty,
        "Strings that the queue keeps with the job and never reads, such as a request ID. They \
         take at most 4,096 bytes as JSON. A name must not be empty or contain `=`.",
    ),
    opt(
        "max_waiting",
        Kind::U32,
        Default::Number(0),
        "Makes the submission fail with `QUEUE_FULL` if more than this number of jobs would be \
         waiting in the queue. Concurrent submitters can exceed it slightly. {unset:0} means no \
         limit.",
    ),
    number(
        "keep_result_ms",
        Kind::I64,
        0,
        "The age at which the master deletes this job's result{unit:, in milliseconds}. 0 uses the \
         master's `keep_results_ms`, and -1 keeps the result forever.",
    ),
    opt(
        "backoff_jitter",
        Kind::F64,
        Default::Real(0.0),
        "The largest fraction by which each retry delay is shortened at random, from 0 to 1.",
    ),
    opt(
        "key_until",
        Kind::Text,
        Default::Empty,
        "How long an earlier job with the same `key` prevents a new one: until it is `started`, \
         `finished` or `deleted`. The default is `deleted`, or `started` with `replace`.",
    ),
    opt(
        "replace",
        Kind::Bool,
        Default::Bool(false),
        "Whether to replace the payload, the delay and the other options of the job with the same \
         `key`, if that job has not started.",
    ),
    opt(
        "after",
        Kind::TextList,
        Default::Empty,
        "The IDs of up to 10,000 jobs of the same queue that must be done before this job starts. \
         If one of them fails or is cancelled, this job fails and names it.",
    ),
    opt(
        "on_failure",
        Kind::Text,
        Default::Empty,
        "The name of a handler for which a job is submitted when this job becomes a dead letter, \
         whatever the cause. Its payload describes the failure in JSON.",
    ),
    opt(
        "share_last_attempt",
        Kind::Bool,
        Default::Bool(false),
        "Whether the last attempt may share a process under `pinfold work --concurrency`. A job \
         with only one attempt then fails if that process ends because of another job.",
    ),
    opt(
        "fairness_key",
        Kind::Text,
        Default::Empty,
        "A key such as a customer, of at most 255 bytes. Within a priority, the keys that have \
         waiting jobs take turns. Each name's keyless jobs share a turn.",
    ),
];

/// Returns `leading` followed by [`SUBMIT_OPTIONS`].
///
/// Call this in a constant of its own. In a list of entries, evaluating `TOTAL` beside their async
/// closures is a cycle for the compiler, but only in an optimised build.
pub(crate) const fn with_submit_options<const LEADING: usize, const TOTAL: usize>(
    leading: [Arg; LEADING],
) -> [Arg; TOTAL] {
    assert!(TOTAL == LEADING + SUBMIT_OPTIONS.len());
    let mut all = [leading[0]; TOTAL];
    let mut index = 0;
    while index < TOTAL {
        all[index] = if index < LEADING { leading[index] } else { SUBMIT_OPTIONS[index - LEADING] };
        index += 1;
    }
    all
}
