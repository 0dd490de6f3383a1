//! The reasons for which a worker ends an assignment without using an attempt.

/// The reason why a worker returns a job to the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReturnReason {
    /// The job had a slot of its own, but its host did not call the handler in time.
    MissedHandover,
    /// The job was waiting for a slot, and none became free in time.
    NoFreeSlot,
    /// The worker no longer holds jobs beyond its slots.
    PrefetchEnded,
    /// The host does not ask for jobs, or has missed the deadline of another one.
    HostStalled,
    /// The handler or its process was stopped for a reason outside the job.
    Interrupted,
    /// The worker is stopping.
    Stopping,
    /// The hold has ended during which the worker provided one of the job's abilities.
    HoldEnded,
    /// The result of one of the job's inputs is not available.
    InputUnavailable,
    /// The assignment has a cancellation mark, whose outcome replaces the return.
    Cancelled,
}

impl ReturnReason {
    /// Returns the text for the log.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            ReturnReason::MissedHandover => {
                "its handler was not called in time; the process or its event loop is busy"
            }
            ReturnReason::NoFreeSlot => "no slot became free for it",
            ReturnReason::PrefetchEnded => "the worker has stopped prefetching",
            ReturnReason::HostStalled => "the application does not start its jobs",
            ReturnReason::Interrupted => "a stop, an outage or the end of a process interrupted it",
            ReturnReason::Stopping => "the worker is stopping",
            ReturnReason::HoldEnded => "the worker no longer provides an ability that it needs",
            ReturnReason::InputUnavailable => "the result of an input is not available",
            ReturnReason::Cancelled => "it was cancelled",
        }
    }
}
