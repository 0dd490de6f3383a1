//! Bookkeeping for requests that have left the pipeline.

use pinfold_proto::OpCode;
use tokio::time::Instant;

use crate::message::Submission;
use crate::shared::Shared;
use crate::statistics::ResponseInfo;

/// Completed requests, each with a summary of its response, or `None` if it was dropped.
pub(super) type Finished = Vec<(Submission, Option<ResponseInfo>)>;

/// Updates the statistics and backlogs for completed requests, and flushes their responses.
///
/// Consecutive requests usually come from the same connection, so they are processed as a group.
pub(super) fn finish_all(finished: &[(Submission, Option<ResponseInfo>)], shared: &Shared) {
    let now = Instant::now();
    let now_ms = shared.clock.at_ms(now);
    let statistics = &shared.statistics;
    let backlog = &shared.backlog;

    let mut to_flush = Vec::new();
    for run in finished.chunk_by(|(a, _), (b, _)| a.connection.id == b.connection.id) {
        let Some((Submission { connection, .. }, _)) = run.first() else { continue };
        let requests = run.len();
        let bytes = run.iter().map(|(submission, _)| submission.bytes).sum();
        connection.complete_requests(requests, bytes);
        connection.traffic.remove_pending(requests as u64);
        statistics.remove_pending(requests as u64);
        shared.data_limit.release(run.iter().map(|(submission, _)| submission.reserved).sum());
        backlog.complete(requests, bytes);

        let responded = run.iter().filter(|(_, response)| response.is_some()).count();
        connection.count_sent(statistics, responded as u64);
        for (submission, response) in run {
            let counts =
                submission.operation.is_none_or(|op| !matches!(op, OpCode::Auth | OpCode::Sasl));
            if counts && let Some(response) = *response {
                let took = now.saturating_duration_since(submission.received);
                connection.traffic.record_responses(1, response, took.as_millis() as u64, now_ms);
                statistics.record_response(submission.operation.is_some_and(is_write), took);
            }
        }
        to_flush.push(connection.clone());
    }

    shared.connections.flush(to_flush, &shared.runtime);
}

/// Calls [`finish_all`] for a single request.
pub(super) fn finish(submission: Submission, shared: &Shared, response: Option<ResponseInfo>) {
    finish_all(&[(submission, response)], shared);
}

fn is_write(operation: OpCode) -> bool {
    use OpCode::{
        CloseSession, Create, Create2, CreateContainer, CreateTtl, Delete, Multi, Reconfig, SetAcl,
        SetData,
    };
    matches!(
        operation,
        CloseSession
            | Create
            | Create2
            | CreateContainer
            | CreateTtl
            | Delete
            | Multi
            | Reconfig
            | SetAcl
            | SetData
    )
}
