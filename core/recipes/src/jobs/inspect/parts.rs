//! Finds the parts that a handler has submitted, and the handler of a part.

use super::Inspector;
use crate::jobs::model::job::FoundJob;
use crate::jobs::model::workflow::submitter_of;
use crate::jobs::record::call_receipt::job_in_receipt;
use crate::jobs::record::compact::CompactId;

impl Inspector<'_> {
    /// Returns the jobs that the readable receipts of `handler` name.
    pub(super) fn parts(&self, handler: CompactId) -> Vec<CompactId> {
        let receipts = self.all_children(&self.layout.receipts_of(&handler.expand()));
        let receipts = receipts.unwrap_or_default().into_iter().filter_map(|(_, znode)| znode);
        receipts.filter_map(|receipt| CompactId::of(&job_in_receipt(&receipt.data)?)).collect()
    }

    /// Returns the job that has submitted `job`, as long as `job` is one of its parts.
    pub(super) fn handler_of(&self, job: &FoundJob) -> Option<CompactId> {
        let submitter = submitter_of(&job.head)?;
        self.member(submitter)?.may_have_parts().then_some(submitter)
    }

    /// Returns `true` if `job` has parts, or is one.
    pub(super) fn is_in_fan_out(&self, job: &FoundJob) -> bool {
        let has_receipts = || self.has_marker(&self.layout.receipts_of(&job.id));
        (job.may_have_parts() && has_receipts()) || self.handler_of(job).is_some()
    }
}
