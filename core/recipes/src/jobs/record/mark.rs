//! The mark with which a cancellation asks a worker to end an assignment.
//!
//! The mark is a field of the assignment's header. Its stored form includes two further changes to
//! that header:
//!
//! - The attempt becomes the last one and counts as started, so a master that reclaims the job
//!   creates a dead letter instead of running it again.
//! - `offer` and `ordinary` are cleared. Every later assignment sets one of them, so a mark that
//!   was copied into such an assignment has no effect.

use serde::{Deserialize, Serialize};

use super::{JobHead, Scheduling, is_default};

/// A cancellation that takes effect once the job's handler has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Mark {
    pub(crate) reason: String,
    /// The ID by which a cancellation recognizes its own write after a lost reply.
    #[serde(rename = "by")]
    pub(crate) writer_id: String,
    /// The time of the cancellation, in milliseconds since the Unix epoch.
    #[serde(rename = "at")]
    pub(crate) at_ms: i64,
    #[serde(rename = "then", skip_serializing_if = "is_default")]
    pub(crate) sequel: Sequel,
    /// The job's own limit on attempts, which the marked header no longer shows.
    #[serde(rename = "max")]
    max_attempts: Option<u32>,
}

/// The action to take on a marked job once its handler has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Sequel {
    /// The job becomes a dead letter.
    #[default]
    Letter,
    /// The job has been retried since, and returns to the queue.
    Retry,
    /// The job has been deleted since, and leaves no record.
    Forget,
    /// The job was deleted without being cancelled, so it also submits no `on_failure` job.
    Purge,
}

impl Sequel {
    pub(crate) fn is_deletion(self) -> bool {
        matches!(self, Sequel::Forget | Sequel::Purge)
    }
}

impl Mark {
    pub(crate) fn new(reason: &str, writer_id: &str, at_ms: i64, sequel: Sequel) -> Mark {
        let reason = super::truncate_reason(reason).to_owned();
        Mark { reason, writer_id: writer_id.to_owned(), at_ms, sequel, max_attempts: None }
    }
}

impl JobHead {
    /// Returns the mark of an assignment, if it has one.
    pub(crate) fn mark(&self) -> Option<&Mark> {
        self.cancelled.as_deref().filter(|_| !self.scheduling.offer && !self.scheduling.ordinary)
    }

    /// Returns the header of an assignment with `mark`. Its progress report must be deleted too.
    pub(crate) fn marked(self, mark: Mark) -> JobHead {
        let mut head = self.unmarked();
        let max_attempts = head.options.max_attempts.replace(head.attempt);
        head.cancelled = Some(Box::new(Mark { max_attempts, ..mark }));
        let Scheduling { offer, ordinary, has_progress, .. } = &mut head.scheduling;
        *offer = false;
        *ordinary = false;
        *has_progress = false;
        head
    }

    /// Returns `true` if the job has only one attempt, whatever limit a mark shows.
    pub(crate) fn runs_once(&self) -> bool {
        let own_limit = self.cancelled.as_ref().map(|mark| mark.max_attempts);
        own_limit.unwrap_or(self.options.max_attempts) == Some(1)
    }

    /// Returns the header without a mark, and with the job's own limit on attempts.
    pub(crate) fn unmarked(mut self) -> JobHead {
        if let Some(mark) = self.cancelled.take() {
            self.options.max_attempts = mark.max_attempts;
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::payload::{decode, encode};
    use crate::base::stored_form::assert_stored;
    use crate::jobs::record::assigned_head;

    fn marked() -> JobHead {
        let mut head = JobHead { attempt: 2, ..JobHead::default() };
        head.options.max_attempts = Some(5);
        head.scheduling.offer = true;
        let head = head.marked(Mark::new("obsolete", "first", 7, Sequel::Letter));
        let head = head.marked(Mark::new("obsolete", "second", 8, Sequel::Retry));
        decode(&encode(&head, b"")).expect("valid record").0
    }

    #[test]
    fn earlier_releases_see_a_last_attempt_that_has_started() {
        let head = marked();
        assert!(head.is_last_attempt() && !head.counts_from_start());
        assert_eq!(head.mark().map(|mark| mark.sequel), Some(Sequel::Retry));
        assert_eq!(head.unmarked().options.max_attempts, Some(5));
    }

    #[test]
    fn mark_does_not_make_a_first_attempt_the_only_one() {
        for max_attempts in [1, 3] {
            let mut head = JobHead { attempt: 1, ..JobHead::default() };
            head.options.max_attempts = Some(max_attempts);
            let head = head.marked(Mark::new("", "", 0, Sequel::Retry));
            assert_eq!(head.runs_once(), max_attempts == 1);
        }
    }

    #[test]
    fn mark_does_not_apply_to_a_later_assignment() {
        let mut copied = marked();
        copied.scheduling.offer = true;
        assert_eq!(copied.mark(), None);
        let assigned = assigned_head(&marked(), 9);
        assert_eq!((assigned.mark(), assigned.options.max_attempts), (None, Some(5)));
    }

    #[test]
    fn mark_keeps_its_stored_form() {
        let mark = Mark {
            reason: "obsolete".into(),
            writer_id: "cancellation".into(),
            at_ms: 1,
            sequel: Sequel::Retry,
            max_attempts: Some(2),
        };
        let json = r#"{"reason":"obsolete","by":"cancellation","at":1,"then":"retry","max":2}"#;
        assert_stored(&mark, json);

        let plain = Mark::new("", "", 0, Sequel::Letter);
        assert_stored(&plain, r#"{"reason":"","by":"","at":0,"max":null}"#);

        let sequels = [Sequel::Letter, Sequel::Retry, Sequel::Forget, Sequel::Purge];
        assert_stored(&sequels, r#"["letter","retry","forget","purge"]"#);
    }
}
