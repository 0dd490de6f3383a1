//! Passes a worker's tasks to JavaScript in runs, and admits them one by one.
//!
//! Each argument of a native call costs a call into the engine. Both sides therefore keep the tasks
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
/// The size of a task's tags, lengths and numbers in a run, in bytes.
const TASK_OVERHEAD_BYTES: usize = 32;
/// The size of the largest payload that is written as text, in bytes. A short string is cheaper to
/// create than a buffer, but a handler that wants the bytes must convert it back.
const MAX_TEXT_PAYLOAD_BYTES: usize = 4 << 10;

/// The answers of [`DrainedTasks::admit_next`] that carry no details. They match `Admission` in the
/// TypeScript layer.
enum Admission {
    Refused = 0,
    SameDetails = 1,
    LossesFirst = 2,
}

/// Consecutive tasks of one worker, which JavaScript receives as one item.
pub(crate) struct TaskRun<'a> {
    worker: u64,
    /// At least one event.
    events: Vec<&'a RecipeEvent>,
}

impl<'a> TaskRun<'a> {
    /// Returns the run at the front of `items`, or `None` if the first item is not a task.
    pub(crate) fn leading(items: &'a VecDeque<Item>) -> Option<TaskRun<'a>> {
        let mut tasks = items.iter().map_while(|item| match item {
            Item::Recipe { recipe, event } if event.kind == RecipeEventKind::Assigned => {
                Some((*recipe, event))
            }
            _ => None,
        });
        let (worker, first) = tasks.next()?;
        let mut events = vec![first];
        let mut run_bytes = written_size(first);
        for (recipe, event) in tasks {
            run_bytes += written_size(event);
            if recipe != worker || run_bytes > MAX_RUN_BYTES {
                break;
            }
            events.push(event);
        }
        Some(TaskRun { worker, events })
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
        for RecipeEvent { task, token, attempt, item: name, payload, .. } in &self.events {
            writer.text(task).long(*token).number((*attempt).into());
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
    TASK_OVERHEAD_BYTES + event.task.len() + event.item.len() + event.payload.len()
}

fn short_ascii(payload: &[u8]) -> Option<&str> {
    if payload.len() > MAX_TEXT_PAYLOAD_BYTES || !payload.is_ascii() {
        return None;
    }
    str::from_utf8(payload).ok()
}

struct DrainedTask {
    worker: u64,
    id: String,
    token: i64,
}

/// The tasks that JavaScript has received.
#[derive(Default)]
pub(crate) struct DrainedTasks {
    /// The tasks that it has not asked to run yet, in order.
    waiting: VecDeque<DrainedTask>,
    /// The task that was admitted last, until [`DrainedTasks::admit_next`] receives its result.
    latest: Option<DrainedTask>,
    /// The details that JavaScript has received last.
    details: Option<AttemptDetails>,
}

impl DrainedTasks {
    /// Adds the items of a run that has been written.
    pub(crate) fn extend(&mut self, run: impl Iterator<Item = Item>) {
        for item in run {
            if let Item::Recipe { recipe, event } = item {
                let task = DrainedTask { worker: recipe, id: event.task, token: event.token };
                self.waiting.push_back(task);
            }
        }
    }

    /// Commits the result of the latest task if `call` has an argument, and admits the next task.
    ///
    /// Returns an [`Admission`], or new details as JSON, which is cheaper than an object.
    pub(crate) fn admit_next(
        &mut self,
        client: &Client,
        call: &FunctionCallContext<'_>,
    ) -> napi::Result<Either<u32, String>> {
        if call.length() > 0
            && let Some(DrainedTask { worker, id, token }) = self.latest.take()
        {
            client.complete_task(worker, &id, token, result_at(call, 0)?);
        }
        if client.has_losses() {
            return Ok(Either::A(Admission::LossesFirst as u32));
        }

        self.latest = self.waiting.pop_front();
        let admit = |task: &DrainedTask| client.admit_task(task.worker, &task.id, task.token);
        Ok(match self.latest.as_ref().and_then(admit) {
            None => Either::A(Admission::Refused as u32),
            details if details == self.details => Either::A(Admission::SameDetails as u32),
            Some(details) => {
                let json = serde_json::to_string(self.details.insert(details));
                Either::B(json.map_err(|error| napi::Error::from_reason(error.to_string()))?)
            }
        })
    }
}

/// Commits the result of any task without a reply.
pub(crate) fn complete_task(client: &Client, call: FunctionCallContext<'_>) -> napi::Result<()> {
    let (worker, task, token): (f64, String, BigInt) = (call.get(0)?, call.get(1)?, call.get(2)?);
    client.complete_task(worker as u64, &task, token.get_i64().0, result_at(&call, 3)?);
    Ok(())
}

fn result_at(call: &FunctionCallContext<'_>, index: usize) -> napi::Result<Bytes> {
    Ok(match call.get::<Either<String, BufferSlice<'_>>>(index)? {
        Either::A(text) => text.into(),
        Either::B(data) => bytes(data),
    })
}
