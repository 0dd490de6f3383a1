//! Fault injection operations that tests can apply to an embedded server.

use std::ops::Deref;

use serde::Serialize;

use super::{Arg, Default, Kind, Operation, arg, opt};

const SESSION_ID: Arg = opt(
    "session_id",
    Kind::I64,
    Default::Number(0),
    "The session ID of the client to affect. 0 affects all clients, including those that connect \
     later, and overrides any per-client settings.",
);

/// An operation of the embedded server.
#[derive(Debug, Serialize)]
pub struct ServerOperation {
    #[serde(flatten)]
    operation: Operation,
    /// What the server does, which it matches exhaustively.
    #[serde(skip)]
    #[cfg_attr(not(feature = "embedded"), expect(dead_code))]
    pub(crate) control: Control,
}

impl Deref for ServerOperation {
    type Target = Operation;

    fn deref(&self) -> &Operation {
        &self.operation
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Control {
    ExpireSession,
    CutLink,
    PauseLink,
    DelayLink,
    RestoreLink,
    StepClock,
    Crash,
    Restart,
}

const fn operation(
    name: &'static str,
    control: Control,
    doc: &'static str,
    args: &'static [Arg],
) -> ServerOperation {
    let operation = Operation { name, doc, args, result: "done", errors: &["SERVER"] };
    ServerOperation { operation, control }
}

pub(crate) static SERVER_OPERATIONS: &[ServerOperation] = &[
    operation(
        "expire_session",
        Control::ExpireSession,
        "Expires a session as if its client had timed out. The session's ephemeral znodes are \
         deleted before this call returns. The client learns of the expiry as soon as it reaches \
         the server.",
        &[arg("session_id", Kind::I64, "The ID of the session to expire.")],
    ),
    operation(
        "cut_link",
        Control::CutLink,
        "Closes a client's connection, and closes each new connection until `restore_link` is \
         called. The session stays alive until it times out.",
        &[SESSION_ID],
    ),
    operation(
        "pause_link",
        Control::PauseLink,
        "Simulates a network partition by holding all traffic between a client and the server \
         until `restore_link` is called. Neither side is notified, and the session expires when it \
         times out. The held traffic is delivered afterwards, unless the client has dropped the \
         connection.",
        &[SESSION_ID],
    ),
    operation(
        "delay_link",
        Control::DelayLink,
        "Adds latency to all traffic between a client and the server until `restore_link` is \
         called.",
        &[
            arg("delay_ms", Kind::U32, "The delay to add in each direction, in milliseconds."),
            SESSION_ID,
        ],
    ),
    operation(
        "restore_link",
        Control::RestoreLink,
        "Restores normal traffic between a client and the server immediately. A disconnected \
         client reconnects automatically.",
        &[SESSION_ID],
    ),
    operation(
        "step_clock",
        Control::StepClock,
        "Moves the server's wall clock forward or backward. This affects znode timestamps and \
         TTLs, and job schedules follow within a minute. Session timeouts are not affected.",
        &[arg(
            "by_ms",
            Kind::I64,
            "The amount to move the clock by, in milliseconds. A negative amount moves it \
             backward.",
        )],
    ),
    operation(
        "crash",
        Control::Crash,
        "Stops the server abruptly, like `kill -9`. Connections are dropped, nothing more is \
         written to disk, and unacknowledged writes may be lost. The address and data directory \
         are kept for `restart`.",
        &[],
    ),
    operation(
        "restart",
        Control::Restart,
        "Restarts the server with the same address and data directory, and waits for recovery to \
         finish. If the server is still running, it is first stopped gracefully. Clients reconnect \
         and keep their sessions.",
        &[],
    ),
];
