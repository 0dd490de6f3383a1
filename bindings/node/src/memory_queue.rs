//! The queue of the test modes.

use napi::bindgen_prelude::{Buffer, Either, Unknown};
use napi_derive::napi;
use pinfold_glue::{Error, MemoryQueue, Op, Value};

use crate::argument::convert_arguments;
use crate::error::{ErrorFields, catch_panic, to_fields};
use crate::value;
use crate::writer::Writer;

/// A value in the encoding of the inbox, or an error.
type Reply = Either<Buffer, ErrorFields>;

/// A handle to a queue in memory. See [`MemoryQueue`] for the methods.
#[napi]
pub struct NativeMemoryQueue {
    inner: MemoryQueue,
}

#[napi]
impl NativeMemoryQueue {
    /// Creates an empty queue.
    #[napi(constructor)]
    pub fn new(root: String, is_eager: bool) -> NativeMemoryQueue {
        NativeMemoryQueue { inner: MemoryQueue::new(&root, is_eager) }
    }

    /// Returns a handle to the same queue, with steps of its own.
    #[napi]
    pub fn for_caller(&self) -> NativeMemoryQueue {
        NativeMemoryQueue { inner: self.inner.for_caller() }
    }

    /// Applies the recipe operation `name`.
    #[napi]
    pub fn call(&self, now_ms: i64, name: String, args: Vec<Unknown<'_>>) -> napi::Result<Reply> {
        let arguments = convert_arguments(&name, args)?;
        Ok(reply(|| self.inner.call(now_ms, Op::recipe(&name, arguments?)?)))
    }

    /// Returns the next step of this handle, or null.
    #[napi]
    pub fn next_step(&self, now_ms: i64) -> Reply {
        reply(|| Ok(self.inner.next_step(now_ms)))
    }

    /// Starts an attempt of a task that is ready.
    #[napi]
    pub fn start(&self, now_ms: i64, task: String) -> Reply {
        reply(|| self.inner.start(now_ms, &task))
    }

    /// Leaves a task that is ready waiting.
    #[napi]
    pub fn skip(&self, task: String, reason: String) -> Reply {
        reply(|| self.inner.skip(&task, &reason))
    }
}

fn reply(action: impl FnOnce() -> Result<Value, Error>) -> Reply {
    match catch_panic(action) {
        Ok(result) => {
            let mut measure = Writer::new(&mut []);
            value::write(&mut measure, &result);
            let mut buffer = vec![0; measure.length()];
            value::write(&mut Writer::new(&mut buffer), &result);
            Either::A(buffer.into())
        }
        Err(error) => Either::B(to_fields(error)),
    }
}
