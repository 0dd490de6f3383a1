//! Warns a submitter that expects finished jobs to be kept for longer than the masters keep them.
//!
//! The leading master writes the longest periods that it applies to the `master` znode, where they
//! outlast it.

use std::time::Duration;

use pinfold_client::{Client, Error};
use serde::{Deserialize, Serialize};

use crate::base::payload::encode;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::wait_for_watch;
use crate::base::znode::none_if_missing;
use crate::jobs::declared::shared_record::decode_shared;
use crate::jobs::layout::{Layout, RecordKind};
use crate::jobs::model::options::millis;

/// How long an App keeps results by default.
pub(crate) const DEFAULT_KEEP_RESULTS: Duration = Duration::from_secs(24 * 3_600);

/// How long finished jobs are kept, in milliseconds. `None` stands for no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Periods {
    keep_results_ms: Option<u64>,
    keep_dead_ms: Option<u64>,
}

/// A period that is shorter than the one that it is compared with.
struct ShorterPeriod {
    /// The records that the period applies to, as messages name them.
    records: &'static str,
    /// The App's option for the period, in Python and Node.
    option: &'static str,
    ms: u64,
}

impl Periods {
    pub(crate) fn new(results: Option<Duration>, dead: Option<Duration>) -> Periods {
        Periods { keep_results_ms: results.map(millis), keep_dead_ms: dead.map(millis) }
    }

    pub(crate) fn of_default_app() -> Periods {
        Periods::new(Some(DEFAULT_KEEP_RESULTS), None)
    }

    /// Returns the longer of the two periods for each kind of record.
    pub(crate) fn longer(self, other: Periods) -> Periods {
        let longer = |one: Option<u64>, other: Option<u64>| Some(one?.max(other?));
        Periods {
            keep_results_ms: longer(self.keep_results_ms, other.keep_results_ms),
            keep_dead_ms: longer(self.keep_dead_ms, other.keep_dead_ms),
        }
    }

    /// Returns `true` if neither of these periods is longer than its counterpart in `other`.
    pub(crate) fn is_within(self, other: Periods) -> bool {
        self.longer(other) == other
    }

    pub(crate) fn of(self, kind: RecordKind) -> Option<Duration> {
        let period = match kind {
            RecordKind::Done => self.keep_results_ms,
            RecordKind::Dead => self.keep_dead_ms,
        };
        period.map(Duration::from_millis)
    }

    /// Returns the periods that the latest master has published.
    pub(super) async fn read(client: &Client, layout: &Layout) -> Result<Periods, Error> {
        let found = none_if_missing(client.get(&layout.master()).await)?;
        Ok(found.map(|(data, _)| decode_shared(&data)).unwrap_or_default())
    }

    /// Returns each of these periods that is shorter than its counterpart in `other`.
    fn shorter_than(self, other: Periods) -> impl Iterator<Item = ShorterPeriod> {
        let pairs = [
            (
                "results",
                "keep_results (keepResultsMs)",
                self.keep_results_ms,
                other.keep_results_ms,
            ),
            ("failed jobs", "keep_failed (keepFailedMs)", self.keep_dead_ms, other.keep_dead_ms),
        ];
        pairs.into_iter().filter_map(|(records, option, ms, longer_ms)| {
            let ms = ms.filter(|ms| longer_ms.is_none_or(|longer| longer > *ms))?;
            Some(ShorterPeriod { records, option, ms })
        })
    }

    /// Stores these as the masters' periods, and retries after a disconnect.
    pub(crate) async fn publish(self, client: &Client, layout: &Layout) -> Result<(), Error> {
        if retry_on_disconnect(client, || Periods::read(client, layout)).await? == self {
            return Ok(());
        }
        let path = layout.master();
        retry_on_disconnect(client, || client.set(&path, encode(&self, b""), -1)).await.map(drop)
    }

    /// Waits until the masters have a shorter period than these, and logs a warning.
    ///
    /// # Errors
    /// Returns an error if the client is closed or the server rejects a request.
    pub(crate) async fn warn_if_cut_short(
        self,
        mut client: Client,
        layout: &Layout,
    ) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        loop {
            match self.compare(&client, layout).await {
                Ok(true) => return Ok(()),
                Ok(false) => backoff.reset(),
                Err(error) => {
                    backoff.retry_across_sessions(&mut client, error).await?;
                }
            }
        }
    }

    /// Warns and returns `true`, or else waits until the masters' periods may have changed.
    async fn compare(self, client: &Client, layout: &Layout) -> Result<bool, Error> {
        // The watch precedes the read, so that no later change is missed.
        let watch = client.exists_watch(&layout.master());
        let applied = Periods::read(client, layout).await?;

        let mut has_warned = false;
        for ShorterPeriod { records, option, ms } in applied.shorter_than(self) {
            has_warned = true;
            tracing::warn!(
                root = layout.root(),
                "the workers delete {records} and their keys after {ms} ms, so this App's longer \
                 retention has no effect; set {option} on the workers' App too"
            );
        }

        if !has_warned {
            wait_for_watch(client, watch.await?.1).await?;
        }
        Ok(has_warned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::assert_stored;

    #[test]
    fn periods_keep_their_stored_form() {
        let periods = Periods { keep_results_ms: Some(1), keep_dead_ms: Some(2) };
        assert_stored(&periods, r#"{"keep_results_ms":1,"keep_dead_ms":2}"#);
    }
}
