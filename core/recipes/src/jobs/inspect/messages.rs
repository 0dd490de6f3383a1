//! Counts the different messages of one error, so that a user can act on each by itself.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;

use super::query::JobQuery;
use crate::jobs::model::error_kind::pattern_of;
use crate::jobs::model::job::FoundJob;

/// The maximum number of messages in one response.
const MAX_MESSAGES: usize = 50;

/// The number of jobs with one message, or with one pattern of messages.
#[derive(Debug, Serialize)]
pub(super) struct MessageCount {
    text: String,
    count: usize,
}

/// Divides the jobs of an error by their patterns, and those of a pattern by their messages.
pub(super) struct MessageTally<'a> {
    query: &'a JobQuery,
    counts: BTreeMap<String, usize>,
}

impl<'a> MessageTally<'a> {
    pub(super) fn new(query: &'a JobQuery) -> MessageTally<'a> {
        MessageTally { query, counts: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, job: &FoundJob) {
        let text = match (&self.query.error, &self.query.message) {
            (None, _) => return,
            (Some(_), None) => pattern_of(job.error_message()),
            (Some(_), Some(_)) => job.short_error_message().to_owned(),
        };
        *self.counts.entry(text).or_default() += 1;
    }

    pub(super) fn commonest(self) -> Vec<MessageCount> {
        let counts = self.counts.into_iter().map(|(text, count)| MessageCount { text, count });
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|message| Reverse(message.count));
        counts.truncate(MAX_MESSAGES);
        counts
    }
}
