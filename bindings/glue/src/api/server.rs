//! Fault injection operations that tests can apply to an embedded server.

use super::{Arg, Default, Kind, Operation};
use super::{arg, opt};

const SESSION_ID: Arg = opt(
    "session_id",
    Kind::I64,
    Default::Number(0),
    "The session ID of the client to affect. 0 affects all clients, including those that connect \
     later, and overrides any per-client settings.",
);

const fn operation(
    name: &'static str,
    doc: &'static str,
    args: &'static [Arg],
    errors: &'static [&'static str],
) -> Operation {
    Operation { name, doc, args, result: "done", errors }
}

pub(crate) static SERVER_OPERATIONS: &[Operation] = &[
    operation(
        "expire_session",
        "Expires a session as if its client had timed out. The session's ephemeral znodes are \
         deleted before this call returns. The client learns of the expiry as soon as it reaches \
         the server.",
        &[arg("session_id", Kind::I64, "The ID of the session to expire.")],
        &["SERVER"],
    ),
    operation(
        "cut_link",
        "Closes a client's connection, and closes each new connection until `restore_link` is \
         called. The session stays alive until it times out.",
        &[SESSION_ID],
        &["SERVER"],
    ),
    operation(
        "pause_link",
        "Simulates a network partition by holding all traffic between a client and the server \
         until `restore_link` is called. Neither side is notified, and the session expires when it \
         times out. The held traffic is delivered afterwards, unless the client has dropped the \
         connection.",
        &[SESSION_ID],
        &["SERVER"],
    ),
    operation(
        "delay_link",
        "Adds latency to all traffic between a client and the server until `restore_link` is \
         called.",
        &[
            arg("delay_ms", Kind::U32, "The delay to add in each direction, in milliseconds."),
            SESSION_ID,
        ],
        &["SERVER"],
    ),
    operation(
        "restore_link",
        "Restores normal traffic between a client and the server immediately. A disconnected \
         client reconnects automatically.",
        &[SESSION_ID],
        &["SERVER"],
    ),
    operation(
        "step_clock",
        "Moves the server's wall clock forward or backward. This affects znode timestamps and \
         TTLs, and job schedules follow within a minute. Session timeouts are not affected.",
        &[arg(
            "by_ms",
            Kind::I64,
            "The amount to move the clock by, in milliseconds. A negative amount moves it \
             backward.",
        )],
        &["SERVER"],
    ),
    operation(
        "crash",
        "Stops the server abruptly, like `kill -9`. Connections are dropped, nothing more is \
         written to disk, and unacknowledged writes may be lost. The address and data directory \
         are kept for `restart`.",
        &[],
        &["SERVER"],
    ),
    operation(
        "restart",
        "Restarts the server with the same address and data directory, and waits for recovery to \
         finish. If the server is still running, it is first stopped gracefully. Clients reconnect \
         and keep their sessions.",
        &[],
        &["SERVER"],
    ),
];
