//! Passes a worker's jobs to JavaScript in runs, and admits them one by one.
//!
//! Each argument of a native call costs a call into the engine. Both sides therefore keep the jobs
//! in the same order, and JavaScript only asks for the next one. `node/src/task-starter.ts` is the
//! other side.

use std::collections::VecDeque;

use bytes::Bytes;
use napi::bindgen_prelude::{BigInt, BufferSlice, Either, FunctionCallContext};
use pinfold_glue::{AttemptDetails, Client, Item, RecipeEvent, RecipeEventKind};

use crate::argument::bytes;
use crate::writer::Writer;

/// The size at which a run ends, in bytes. It then still fits into JavaScript's usual buffer.
const MAX_RUN_BYTES: usize = 48 << 10;
/// The size of a job's tags, lengths and numbers in a run, in bytes.
const JOB_OVERHEAD_BYTES: usize = 32;
/// The size of the largest payload that is written as text, in bytes. A short string is cheaper to
/// create than a buffer, but a handler that wants the bytes must convert it back.
const MAX_TEXT_PAYLOAD_BYTES: usize = 4 << 10;

/// The answers of [`DrainedJobs::admit_next`] that carry no details. They match `Admission` in the
/// TypeScript layer.
enum Admission {
    Refused = 0,
    SameDetails = 1,
    LossesFirst = 2,
}

/// Consecutive jobs of one worker, which JavaScript receives as one item.
pub(crate) struct JobRun<'a> {
    worker: u64,
    /// At least one event.
    events: Vec<&'a RecipeEvent>,
}

impl<'a> JobRun<'a> {
    /// Returns the run at the front of `items`, or `None` if the first item is not a job.
    pub(crate) fn leading(items: &'a VecDeque<Item>) -> Option<JobRun<'a>> {
        let mut jobs = items.iter().map_while(|item| match item {
            Item::Recipe { recipe, event } if event.kind == RecipeEventKind::Assigned => {
                Some((*recipe, event))
            }
            _ => None,
        });
        let (worker, first) = jobs.next()?;
        let mut events = vec![first];
        let mut run_bytes = written_size(first);
        for (recipe, event) in jobs {
            run_bytes += written_size(event);
            if recipe != worker || run_bytes > MAX_RUN_BYTES {
                break;
            }
            events.push(event);
        }
        Some(JobRun { worker, events })
    }

    pub(crate) fn len(&self) -> usize {
        self.events.len()
    }

    /// Writes the item. Each ID and payload is a value of its own, because a slice of a common
    /// string would keep all of them alive.
    pub(crate) fn write(&self, writer: &mut Writer<'_>) {
        writer.list(4).int(6).number(self.worker).text(&self.events[0].worker);
        writer.list(5 * self.len());
        let mut previous_name = None;
        for RecipeEvent { job, token, attempt, item: name, payload, .. } in &self.events {
            writer.text(job).long(*token).number((*attempt).into());
            let is_new_name = previous_name.replace(name) != Some(name);
            writer.optional(is_new_name.then_some(name.as_str()), Writer::text);
            match short_ascii(payload) {
                Some(text) => writer.text(text),
                None => writer.bytes(payload),
            };
        }
    }
}

fn written_size(event: &RecipeEvent) -> usize {
    JOB_OVERHEAD_BYTES + event.job.len() + event.item.len() + event.payload.len()
}

fn short_ascii(payload: &[u8]) -> Option<&str> {
    if payload.len() > MAX_TEXT_PAYLOAD_BYTES || !payload.is_ascii() {
        return None;
    }
    str::from_utf8(payload).ok()
}

struct DrainedJob {
    worker: u64,
    id: String,
    token: i64,
}

/// The jobs that JavaScript has received.
#[derive(Default)]
pub(crate) struct DrainedJobs {
    /// The jobs that it has not asked to run yet, in order.
    waiting: VecDeque<DrainedJob>,
    /// The job that was admitted last, until [`DrainedJobs::admit_next`] receives its result.
    latest: Option<DrainedJob>,
    /// The details that JavaScript has received last.
    details: Option<AttemptDetails>,
}

impl DrainedJobs {
    /// Adds the items of a run that has been written.
    pub(crate) fn extend(&mut self, run: impl Iterator<Item = Item>) {
        for item in run {
            if let Item::Recipe { recipe, event } = item {
                let job = DrainedJob { worker: recipe, id: event.job, token: event.token };
                self.waiting.push_back(job);
            }
        }
    }

    /// Commits the result of the latest job if `call` has an argument, and admits the next job.
    ///
    /// Returns an [`Admission`], or new details as JSON, which is cheaper than an object. The rest
    /// of the job's `Start` has arrived with its run.
    pub(crate) fn admit_next(
        &mut self,
        client: &Client,
        call: &FunctionCallContext<'_>,
    ) -> napi::Result<Either<u32, String>> {
        if call.length() > 0
            && let Some(DrainedJob { worker, id, token }) = self.latest.take()
        {
            client.complete_job(worker, &id, token, result_at(call, 0)?);
        }
        if client.has_losses() {
            return Ok(Either::A(Admission::LossesFirst as u32));
        }

        self.latest = self.waiting.pop_front();
        let admit = |job: &DrainedJob| client.admit_job(job.worker, &job.id, job.token);
        Ok(match self.latest.as_ref().and_then(admit).map(|start| start.details) {
            None => Either::A(Admission::Refused as u32),
            details if details == self.details => Either::A(Admission::SameDetails as u32),
            Some(details) => {
                let json = serde_json::to_string(self.details.insert(details));
                Either::B(json.map_err(|error| napi::Error::from_reason(error.to_string()))?)
            }
        })
    }
}

/// Commits the result of any job without a reply.
pub(crate) fn complete_job(client: &Client, call: FunctionCallContext<'_>) -> napi::Result<()> {
    let (worker, job, token): (f64, String, BigInt) = (call.get(0)?, call.get(1)?, call.get(2)?);
    client.complete_job(worker as u64, &job, token.get_i64().0, result_at(&call, 3)?);
    Ok(())
}

fn result_at(call: &FunctionCallContext<'_>, index: usize) -> napi::Result<Bytes> {
    Ok(match call.get::<Either<String, BufferSlice<'_>>>(index)? {
        Either::A(text) => text.into(),
        Either::B(data) => bytes(data),
    })
}
