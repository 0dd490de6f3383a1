//! Builds the requests of a submission, keeps them in flight and handles their replies.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::Arc;

use pinfold_client::ErrorCode::{
    BadVersion, NoAuth, NoNode, NodeExists, NotEmpty, QuotaExceeded, SessionExpired,
};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Error, MultiOp, Outcome};

use super::admission::explain_refusal;
use super::key::{GuardedKey, IncompleteKey, complete_keys};
use super::marker::Marker;
use super::numbering::numbers_exhausted;
use super::request::{Contents, Draft, SentRequest};
use super::reuse::Replacement;
use super::{Submission, SubmittedJob};
use crate::base::bulk::{batch_limit, has_unsent_in_order, window};
use crate::base::driven::undriven;
use crate::base::session::{ErrorClass, classify};
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::record::call_receipt::receipt_of;
use crate::jobs::record::{JobHead, JobId};
use crate::jobs::submit::call_receipts::{is_receipt_conflict, receipt_ops};

/// The maximum number of requests in flight.
const MAX_IN_FLIGHT: usize = 16;

impl Submission<'_> {
    /// Sends the requests that `next` builds until one fails, and waits for all replies. `turn` is
    /// dropped once the first requests have been sent.
    pub(super) async fn send_all(
        &mut self,
        creator: &Creator,
        marker: Option<Arc<Marker>>,
        next: fn(&mut Self, &Creator) -> Option<Draft>,
        turn: impl Send,
    ) -> Result<(), Error> {
        // The requests proceed without being polled. `FuturesOrdered` would wake itself after its
        // first poll, and so pass every submission to the driver.
        let mut in_flight = VecDeque::new();
        let mut turn = Some(turn);
        let mut outcome = Ok(());
        let mut has_failed = false;
        loop {
            // Later jobs must not overtake a job that has to be sent again.
            while !has_failed
                && in_flight.len() < window(&self.client, MAX_IN_FLIGHT)
                && let Some(request) = next(self, creator)
            {
                in_flight.push_back(SentRequest::send(&self.client, marker.as_ref(), request));
            }
            // The next submission only has to follow these requests, not their replies.
            drop(turn.take());

            // The requests behind a failed one can still be applied, so every reply is handled.
            // The caller receives the first error.
            let Some(oldest) = in_flight.pop_front() else { return outcome };
            let (request, reply) =
                if self.may_wait_undriven() { undriven(oldest).await } else { oldest.await };
            let handled = match reply {
                Ok(last) if self.is_exhausted(&request, &last) => {
                    has_failed = true;
                    Box::pin(self.withdraw(request, last)).await
                }
                Ok(last) => {
                    self.record_applied(request, &last);
                    Ok(())
                }
                // Without a marker, a request also runs after the one that should have created its
                // folder has failed. Reporting that as a conflict would hide the first failure.
                Err(error) if has_failed && marker.is_none() && self.lacks_folder(&error) => {
                    self.requeue(request);
                    Ok(())
                }
                Err(error) => {
                    has_failed = true;
                    self.handle_failure(request, error)
                }
            };
            outcome = outcome.and(handled);
        }
    }

    /// Returns `true` if the next reply can wait until the caller polls the submission.
    fn may_wait_undriven(&self) -> bool {
        // If an unsent request is cancelled, those behind it fail on the marker. Only the driver
        // sends them again in their original order.
        self.has_undriven_replies && self.todo.is_empty() && !has_unsent_in_order(&self.client)
    }

    /// Builds the request for the next admitted jobs, and removes them from `todo`. Returns `None`
    /// if there are none.
    ///
    /// A job shares its multi with its key and its receipts, so they are written all or none.
    pub(super) fn next_creation(&mut self, creator: &Creator) -> Option<Draft> {
        let path = self.checkpoint.numbering().new_job_path(self.layout);
        let floor = self.sequencer.floor(&self.checkpoint);
        let mut contents = Contents { floor, ..Contents::default() };
        let mut ops = Vec::new();
        let mut creates = Vec::new();
        let mut bytes = 0;
        while creates.len() < self.max_request_len
            && self.admitted > 0
            && let Some(&index) = self.todo.first()
        {
            let (head, payload) = &self.items[index];
            let create = creator.new_job_op(path.clone(), head, payload);
            let receipt = receipt_ops(creator, self.layout, &head.id, self.receipts_version);
            let sizes = receipt.iter().chain([&create]).map(|op| self.client.multi_op_size(op));
            bytes += sizes.sum::<usize>() + key_bytes(self.layout, head);
            bytes += self.row_receipts.size_of(creator, &self.client, index);
            // A request always includes its first job. A later job that exceeds the size limit
            // stays queued for the next request, so do not remove its state before this check.
            if !creates.is_empty() && bytes > batch_limit(&self.client) {
                break;
            }

            let key = self.add_key_ops(creator, index, &mut ops);
            ops.extend(receipt);
            self.todo.pop_first();
            self.admitted -= 1;
            contents.jobs.push((index, key));
            creates.push(create);
        }

        let indices = contents.jobs.iter().map(|(index, _)| *index);
        ops.extend(self.row_receipts.ops(creator, &self.client, indices));
        // The creates must come last, in the order of `contents.jobs`. `created_job` reads only
        // the multi's last result, and `record_applied` counts down from that ID.
        ops.extend(creates);
        (!ops.is_empty()).then_some(Draft { contents, ops })
    }

    /// Appends the operations that write the key of the job at `index`, if it has one.
    fn add_key_ops(
        &mut self,
        creator: &Creator,
        index: usize,
        ops: &mut Vec<MultiOp>,
    ) -> Option<GuardedKey> {
        let (head, _) = &self.items[index];
        if head.options.key.is_empty() {
            return None;
        }
        if let Some(key) = self.takeovers.remove(&index) {
            return Some(key.take_over(&head.id, ops));
        }
        let path = self.layout.key(&head.options.key);
        Some(GuardedKey::create(creator, &self.client, path, &head.id, self.guards_keys, ops))
    }

    /// Builds the request for the next replacement, and removes it from `replacements`.
    pub(super) fn next_replacement(&mut self, creator: &Creator) -> Option<Draft> {
        let (index, Replacement { job, key, mut ops }) = self.replacements.pop_first()?;
        let id = &self.items[index].0.id;
        ops.extend(receipt_ops(creator, self.layout, id, self.receipts_version));
        ops.extend(self.row_receipts.ops(creator, &self.client, [index].into_iter()));
        let contents = Contents { jobs: vec![(index, Some(key))], replaced: Some(job), floor: 0 };
        Some(Draft { contents, ops })
    }

    /// Records the jobs of a request that was applied, the last of which is `last`.
    pub(super) fn record_applied(&mut self, request: SentRequest, last: &JobId) {
        let Contents { jobs, replaced, .. } = request.contents;
        self.has_written = true;
        let mut keys = Vec::new();
        // No other write can come between the creates of a multi, so their numbers are consecutive.
        for ((index, key), job) in jobs.into_iter().rev().zip(downwards_from(last)) {
            match key {
                Some(key) if replaced.is_some() => key.applied(),
                Some(key) => {
                    let id = self.items[index].0.id.clone();
                    keys.push(IncompleteKey { key, id, job: job.clone() });
                }
                None => {}
            }
            self.jobs[index] = Some(SubmittedJob { id: job, existed: replaced.is_some() });
        }
        if replaced.is_none() {
            self.sequencer.record(&self.checkpoint, last);
        }
        complete_keys(&self.client, keys);
    }

    /// Queues the jobs of a request that was not applied again. Their keys may have changed.
    pub(super) fn requeue(&mut self, request: SentRequest) {
        self.row_receipts.forget_requests();
        for (index, key) in request.contents.jobs {
            if request.contents.replaced.is_some() {
                self.duplicates.push_back(index);
            } else {
                self.todo.insert(index);
                self.unread_keys.extend(key.map(|_| index));
            }
        }
    }

    /// Handles a request that has failed. Returns `error` unless the request can be sent at once.
    fn handle_failure(&mut self, request: SentRequest, error: Error) -> Result<(), Error> {
        if may_have_applied(&error) {
            // Sending it again could create its jobs twice, so recovery has to decide.
            self.lost.push(request);
            return Err(error);
        }

        let is_due_to_marker = request.stamp.as_ref().is_some_and(|stamp| stamp.on_failure(&error));
        let has_keys = request.contents.jobs.iter().any(|(_, key)| key.is_some());
        let creates = request.contents.replaced.is_none();
        let len = request.contents.jobs.len();
        self.requeue(request);

        match error.kind() {
            _ if is_due_to_marker => {}
            _ if is_receipt_conflict(self.layout, &error) => return Err(error),
            // A parent may be missing. The next turn then creates the queue's znodes.
            Protocol(NoNode) if creates => self.refuted = Some(self.checkpoint),
            // Another client has changed a key or the replaced job.
            Protocol(NoNode | NodeExists | BadVersion) if has_keys => {}
            // The client's default ACL may deny the guards, so try once without them.
            Protocol(NoAuth) if has_keys && creates && take(&mut self.guards_keys) => {}
            // There may still be room for fewer jobs.
            Protocol(QuotaExceeded) if len > 1 => self.max_request_len = len / 2,
            _ => return Err(explain_refusal(error, self.layout)),
        }
        Ok(())
    }

    /// Returns `true` if a request has failed because a folder of its rows' receipts is missing.
    fn lacks_folder(&self, error: &Error) -> bool {
        !self.row_receipts.is_empty() && error.is(NoNode) && is_receipt_conflict(self.layout, error)
    }

    /// Returns `true` if a request has created a job with too high a number.
    fn is_exhausted(&self, request: &SentRequest, last: &JobId) -> bool {
        request.contents.replaced.is_none()
            && self.checkpoint.numbering().is_exhausted(last.sequence(), self.last)
    }

    /// Deletes the jobs and keys of a request whose numbers are too high, and returns an error. If
    /// a job has already been assigned, the request counts as applied instead.
    async fn withdraw(&mut self, request: SentRequest, last: JobId) -> Result<(), Error> {
        let mut ops = Vec::new();
        for ((index, key), job) in request.contents.jobs.iter().rev().zip(downwards_from(&last)) {
            let receipt = receipt_of(&self.items[*index].0.id);
            ops.extend(receipt.map(|name| MultiOp::delete(self.layout.receipt(name), 0)));
            ops.extend(self.row_receipts.of(*index).iter().map(|path| MultiOp::delete(path, 0)));
            ops.push(MultiOp::delete(self.layout.job(&job), 0));
            ops.extend(key.iter().flat_map(GuardedKey::deletion_ops));
        }
        match self.client.multi(ops).await {
            Ok(_) => {
                self.requeue(request);
                return Err(numbers_exhausted(self.layout));
            }
            Err(error) if matches!(error.kind(), Protocol(NoNode | BadVersion | NotEmpty)) => {
                self.record_applied(request, &last);
            }
            Err(_) => self.lost.push(request),
        }
        Ok(())
    }
}

/// Returns `last` and the IDs before it.
fn downwards_from(last: &JobId) -> impl Iterator<Item = JobId> + use<> {
    std::iter::once(last.clone()).chain((0..last.sequence()).rev().map(JobId::from_sequence))
}

/// Returns an upper bound on the size of the operations that write a job's key, in bytes.
fn key_bytes(layout: &Layout, head: &JobHead) -> usize {
    // Two operations name the key, in which a byte takes up to three characters.
    match head.options.key.len() {
        0 => 0,
        length => 2 * (layout.root().len() + 3 * length + 256),
    }
}

/// Returns `true` if a create that failed with `error` may have been applied.
///
/// Closing the client also fails the requests in flight. In contrast, a session only expires while
/// it has no requests in flight, because those fail when the connection is lost.
fn may_have_applied(error: &Error) -> bool {
    error.outcome() == Outcome::MaybeApplied
        || (classify(error) == ErrorClass::Session && !error.is(SessionExpired))
}
