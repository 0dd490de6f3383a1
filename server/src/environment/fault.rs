//! The deliberate bugs that show whether the simulation can detect a fault.

/// A deliberate bug that a simulation can enable in the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A read does not wait for earlier writes from the same session.
    ReadBeforeOwnWrite,
    /// A follower expires the sessions of other servers.
    DeposedExpiry,
    /// A watch event is sent after the response to the write that caused it.
    WatchAfterReply,
    /// A follower acknowledges entries before they are durable.
    AckBeforePersist,
    /// A write is acknowledged before it is durable on any server.
    AckBeforeFsync,
    /// Recovery truncates a committed entry.
    TruncateCommitted,
    /// New servers bootstrap an ensemble even though they can reach a server with data.
    FoundBesideData,
    /// Each server takes the membership from its own configuration instead of from the log.
    MembersByList,
    /// A server that may have lost its voting record takes part in elections immediately.
    VoteOfEmptied,
    /// A server that starts on an old copy of its directory commits the entries of that copy up to
    /// the index in a heartbeat.
    CommitOfOldCopy,
    /// A single voter serves clients although its configuration lists other voters.
    LoneFounder,
    /// A server takes a damaged end of its log for a torn write, and votes.
    VoteOfDamaged,
    /// A damaged server sets its files aside without waiting for a leader.
    DiscardWithoutLeader,
    /// A server exits if it cannot write the files of a repair.
    ExitDuringRepair,
    /// A repeated read index request has the same context on the leader as the first one.
    RepeatedReadContext,
    /// A server restarts with the saved commit index, however many membership changes follow it.
    StaleMembership,
    /// A server renews its lease without waiting for an answer.
    UnconfirmedLease,
    /// A server that resumes from a pause renews its lease.
    LeaseSurvivesPause,
    /// Control frames share a connection with the log entries.
    ControlBehindData,
    /// A stall restarts all session timeouts.
    StallRestartsTimeouts,
    /// A handshake is applied even if its session has moved since.
    LateHandshake,
    /// A lapsed lease closes all connections, whatever their session timeouts.
    #[doc(hidden)]
    EarlyDisconnect,
    /// The pipeline waits for every sync, however slow the disk is.
    #[doc(hidden)]
    BlockingSyncs,
    /// The election timeout is not extended when disks are slow.
    #[doc(hidden)]
    FixedElectionTimeout,
    /// A server that has lost its disk follows a leader that no other server confirms.
    #[doc(hidden)]
    UnconfirmedLeader,
    /// An election restarts all session timeouts.
    #[doc(hidden)]
    ElectionRestartsTimeouts,
}
