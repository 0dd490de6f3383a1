//! Warns of a mistyped root, which would otherwise look like an empty and healthy queue.

use std::pin::pin;

use pinfold_client::Client;

/// Runs `work`, and logs a warning if there was no queue at `root` when it began.
///
/// A missing queue is no error, because scripts inspect and pause queues before their first use.
pub(super) async fn warn_if_missing<T>(
    client: &Client,
    root: &str,
    work: impl Future<Output = T>,
) -> T {
    // These reads precede the requests of `work` in the session, so they add no round trip and do
    // not see what it creates. A new queue may consist of only its schedules.
    let parent = root.trim_end_matches('/');
    let assignments = client.exists(&format!("{parent}/assign"));
    let schedules = client.exists(&format!("{parent}/schedules"));
    let check = async {
        let assignments = assignments.await;
        let schedules = schedules.await;
        if matches!(assignments, Ok(None)) && matches!(schedules, Ok(None)) {
            tracing::warn!(
                target: "pinfold_cli",
                "the queue {root} does not exist; check the root and --hosts"
            );
        }
    };
    // During an outage, `work` can fail while the reads still wait for a connection.
    let mut work = pin!(work);
    tokio::select! {
        biased;
        () = check => work.await,
        outcome = &mut work => outcome,
    }
}
