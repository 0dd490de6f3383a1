//! Bugs that the simulation plants on purpose to verify that its checks detect them.
//!
//! Without the `failpoints` feature, [`is_planted`] always returns `false` and the compiler removes
//! the faulty code paths.

use pinfold_client::Client;

/// A bug that the simulation can plant.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Failpoint {
    /// Accepts a claim without checking which session owns it.
    SkipOwnerCheck,
    /// Keeps holding a lock or claim after its session has ended.
    ResumeOnNewSession,
    /// Commits guarded writes and job results without checking the claim.
    CommitWithoutCheck,
    /// Guards a write for an item by the name of its claim, which the next owner reuses.
    GuardByReusedName,
    /// Concludes from a lost reply that a contender's znode was not created.
    AssumeAbsent,
    /// Sends bulk reads without a limit on their bytes.
    UnpacedReads,
    /// Leaves the znode of a contender behind if it is dropped.
    AbandonDropped,
    /// Treats the rejection by a read-only server as final.
    GiveUpOnReadOnly,
    /// Lets a cache discard a reply if the znode has changed again.
    DiscardOvertakenReads,
    /// Updates a schedule without checking its version.
    ScheduleWithoutVersion,
    /// Submits a scheduled job without checking that the master is still the leader.
    ScheduleWithoutLead,
    /// Lets the master retry the jobs of a vanished worker next to each other.
    RetryTogether,
    /// Reclaims a started job as if it were an offer, without counting the attempt.
    IgnoreStartRecord,
    /// Makes the next assignment of a job ordinary again after its worker has vanished.
    RepeatOrdinary,
    /// Makes the assignment of a job with one attempt ordinary.
    OrdinaryOnlyAttempt,
    /// Returns a job with one attempt to the queue after its handler has been interrupted.
    RestartOnlyAttempt,
    /// Withdraws an ordinary assignment whose start is not recorded, like an overdue offer.
    WithdrawOrdinary,
    /// Lets later assignments overtake those of a shared multi that is rolled back.
    OvertakeRollback,
    /// Writes a start record that extends to the end of the last multi.
    RecordWholeMulti,
    /// Frees the slot of a revoked job while its handler is still running.
    FreeRevokedSlot,
    /// Lets a new master ignore the running jobs of a limit key.
    ForgetRunningJobs,
    /// Lets a new master ignore the recent starts of a limit key.
    ForgetRecentStarts,
    /// Lets a new master ignore the pauses and limits of tasks.
    ForgetTaskControls,
    /// Keeps a worker from reporting the limit keys of revoked handlers that are still running.
    HideRevokedHandlers,
    /// Sends a job again if the search after a lost reply has not found it.
    ResendUnproven,
    /// Returns the job that a key names without checking that the job exists.
    TrustDanglingKey,
    /// Identifies a key by its version, which a recreated key repeats.
    UnguardedKey,
    /// Lets submitters use the part of a quota that accepted jobs need.
    FillQuota,
    /// Keeps a worker from marking an assignment whose outcome is waiting for room.
    HideEndedAttempt,
    /// Keeps a worker from shortening a failure that has no room.
    KeepWholeFailure,
    /// Lets the master assign a job without waiting for its inputs.
    IgnoreInputs,
    /// Treats an input that has a dead letter as unfinished.
    IgnoreFailedInput,
    /// Passes the results of a job's inputs in the order of their IDs.
    SortInputs,
    /// Lets retention delete the results that unfinished jobs need.
    IgnorePins,
    /// Retries a job without reviving the jobs that failed because of it.
    RetryAlone,
    /// Creates a dead letter without submitting its `on_failure` job.
    SkipFailureJob,
    /// Runs the handler of a revived job again although it has returned an output.
    RerunReturnedHandler,
    /// Retries a job without the inputs that have made it fail.
    RetryWithoutCauses,
    /// Lets a handler continue to submit parts after its workflow has been cancelled.
    LeaveReceiptsOpen,
    /// Cancels the jobs that a handler has only found by their keys with its workflow.
    CancelFoundParts,
    /// Lets a retry revive the cancelled inputs of its job.
    ReviveCancelled,
    /// Lets retention delete the inputs of a failed job.
    DropInputsOfFailed,
    /// Revives a job although an unfinished job has its key.
    RetryIgnoresKey,
    /// Revives a scheduled job although another run is unfinished.
    RetryIgnoresOverlap,
    /// Revives a job without its limit.
    RetryDropsLimit,
    /// Keeps a worker from reporting the jobs of revoked handlers that are still running.
    HideCancelledHandlers,
    /// Lets a master assign a job that a worker lists as lingering.
    IgnoreLingeringJobs,
    /// Treats an input as missing once its result is deleted, even for `after`.
    AfterNeedsResult,
    /// Deletes a job that has no result without recording that.
    SkipDiscards,
    /// Lets a replay give new IDs in a queue with workflows.
    ReplayRenames,
    /// Lets one handle's submissions with the same key overtake each other.
    UnorderedKeys,
    /// Submits the rows of an outbox without writing their receipts.
    SkipRowReceipts,
    /// Submits rows that were read before receipts were removed.
    IgnoreReceiptEpoch,
    /// Removes receipts early although their rows may not have been deleted.
    TrimHeldReceipts,
    /// Deletes the assignment of a cancelled job although its worker knows marks.
    CancelDeletesAssignment,
    /// Lets a last attempt continue in an outage although its end frees a key or a schedule.
    OutageIgnoresSuccessors,
    /// Keeps the key of an expired record that another job still needs.
    KeepSparedKey,
    /// Keeps a version of an App from declaring again when another version has ended.
    DeclareOnlyAtStart,
    /// Makes a renamed schedule forget the due times for which it has submitted jobs.
    RenameRestartsSchedule,
    /// Assigns a remote job without the limit of its task's definition.
    IgnoreInheritedLimit,
    /// Starts a job again although a later one has replaced it.
    RestartReplaced,
    /// Lets a partitioner's run release a revoked item while its work is still running.
    ReleaseRunningItem,
    /// Starts a job although the hold for one of its abilities has ended.
    StartWithoutHold,
    /// Lets `provide` return while a handler that needs its ability is still running.
    MoveRunningShard,
    /// Lets a partitioner divide evenly although another member does not.
    DivideEvenlyAlone,
}

/// Returns `true` if the simulation that runs `client` has planted `failpoint`.
#[cfg(feature = "failpoints")]
pub(crate) fn is_planted(client: &Client, failpoint: Failpoint) -> bool {
    let name = match failpoint {
        Failpoint::SkipOwnerCheck => "skip-owner-check",
        Failpoint::ResumeOnNewSession => "resume-on-new-session",
        Failpoint::CommitWithoutCheck => "commit-without-check",
        Failpoint::GuardByReusedName => "guard-by-reused-name",
        Failpoint::AssumeAbsent => "assume-absent",
        Failpoint::UnpacedReads => "unpaced-reads",
        Failpoint::AbandonDropped => "abandon-dropped",
        Failpoint::GiveUpOnReadOnly => "give-up-on-read-only",
        Failpoint::DiscardOvertakenReads => "discard-overtaken-reads",
        Failpoint::ScheduleWithoutVersion => "schedule-without-version",
        Failpoint::ScheduleWithoutLead => "schedule-without-lead",
        Failpoint::RetryTogether => "retry-together",
        Failpoint::IgnoreStartRecord => "ignore-start-record",
        Failpoint::RepeatOrdinary => "repeat-ordinary",
        Failpoint::OrdinaryOnlyAttempt => "ordinary-only-attempt",
        Failpoint::RestartOnlyAttempt => "restart-only-attempt",
        Failpoint::WithdrawOrdinary => "withdraw-ordinary",
        Failpoint::OvertakeRollback => "overtake-rollback",
        Failpoint::RecordWholeMulti => "record-whole-multi",
        Failpoint::FreeRevokedSlot => "free-revoked-slot",
        Failpoint::ForgetRunningJobs => "forget-running-tasks",
        Failpoint::ForgetRecentStarts => "forget-recent-starts",
        Failpoint::ForgetTaskControls => "forget-function-controls",
        Failpoint::HideRevokedHandlers => "hide-revoked-handlers",
        Failpoint::ResendUnproven => "resend-unproven",
        Failpoint::TrustDanglingKey => "trust-dangling-key",
        Failpoint::UnguardedKey => "unguarded-key",
        Failpoint::FillQuota => "fill-quota",
        Failpoint::HideEndedAttempt => "hide-ended-attempt",
        Failpoint::KeepWholeFailure => "keep-whole-failure",
        Failpoint::IgnoreInputs => "ignore-inputs",
        Failpoint::IgnoreFailedInput => "ignore-failed-input",
        Failpoint::SortInputs => "sort-inputs",
        Failpoint::IgnorePins => "ignore-pins",
        Failpoint::RetryAlone => "retry-alone",
        Failpoint::SkipFailureJob => "skip-failure-task",
        Failpoint::RerunReturnedHandler => "rerun-returned-handler",
        Failpoint::RetryWithoutCauses => "retry-without-causes",
        Failpoint::LeaveReceiptsOpen => "leave-receipts-open",
        Failpoint::CancelFoundParts => "cancel-found-parts",
        Failpoint::ReviveCancelled => "revive-cancelled",
        Failpoint::DropInputsOfFailed => "drop-inputs-of-failed",
        Failpoint::RetryIgnoresKey => "retry-ignores-key",
        Failpoint::RetryIgnoresOverlap => "retry-ignores-overlap",
        Failpoint::RetryDropsLimit => "retry-drops-limit",
        Failpoint::HideCancelledHandlers => "hide-cancelled-handlers",
        Failpoint::IgnoreLingeringJobs => "ignore-lingering-jobs",
        Failpoint::CancelDeletesAssignment => "cancel-deletes-assignment",
        Failpoint::OutageIgnoresSuccessors => "outage-ignores-successors",
        Failpoint::KeepSparedKey => "keep-spared-key",
        Failpoint::DeclareOnlyAtStart => "declare-only-at-start",
        Failpoint::RestartReplaced => "restart-replaced",
        Failpoint::AfterNeedsResult => "after-needs-result",
        Failpoint::RenameRestartsSchedule => "rename-restarts-schedule",
        Failpoint::IgnoreInheritedLimit => "ignore-inherited-limit",
        Failpoint::SkipDiscards => "skip-discards",
        Failpoint::ReplayRenames => "replay-renames",
        Failpoint::UnorderedKeys => "unordered-keys",
        Failpoint::SkipRowReceipts => "skip-row-receipts",
        Failpoint::IgnoreReceiptEpoch => "ignore-receipt-epoch",
        Failpoint::TrimHeldReceipts => "trim-held-receipts",
        Failpoint::ReleaseRunningItem => "release-running-item",
        Failpoint::StartWithoutHold => "start-without-hold",
        Failpoint::MoveRunningShard => "move-running-shard",
        Failpoint::DivideEvenlyAlone => "divide-evenly-alone",
    };
    client.options().world.as_ref().is_some_and(|world| world.is_planted(name))
}

/// Returns `false`, because this build has no failpoints.
#[cfg(not(feature = "failpoints"))]
pub(crate) const fn is_planted(_: &Client, _: Failpoint) -> bool {
    false
}
