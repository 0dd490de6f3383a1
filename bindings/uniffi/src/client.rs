//! The native client, which submits operations and returns inbox items.

use std::sync::Arc;

use pinfold_glue as glue;

use crate::{Item, NativeException, Value, options, request};

/// The maximum number of items that `next` returns at once.
const BATCH_SIZE: usize = 1_024;

/// A client for a single session. Only `next` blocks.
#[derive(uniffi::Object)]
pub struct NativeClient(glue::Client);

#[uniffi::export]
impl NativeClient {
    #[uniffi::constructor]
    pub fn open(hosts: String, options: Vec<Value>) -> Result<Arc<NativeClient>, NativeException> {
        let options = options::client_options(hosts, options)?;
        Ok(Arc::new(NativeClient(glue::Client::open(options)?)))
    }

    /// Opens a new client with the same options and a new session.
    pub fn renew(&self) -> Result<Arc<NativeClient>, NativeException> {
        Ok(Arc::new(NativeClient(self.0.renew()?)))
    }

    /// Reserves a ticket, so that a callback can be registered before its operation is submitted.
    pub fn reserve(&self) -> i64 {
        self.0.reserve().cast_signed()
    }

    /// Completes `ticket` once the session has connected for the first time, or has failed to
    /// connect.
    pub fn connect(&self, ticket: i64) -> Result<(), NativeException> {
        Ok(self.0.connect_as(ticket.cast_unsigned())?)
    }

    /// Submits an operation by its name in the API table. Its position in the session's request
    /// order is fixed by the time this method returns.
    pub fn submit(
        &self,
        ticket: i64,
        operation: String,
        arguments: Vec<Value>,
    ) -> Result<(), NativeException> {
        let operation = request::operation(&operation, arguments)?;
        Ok(self.0.submit_as(ticket.cast_unsigned(), operation)?)
    }

    /// Cancels a recipe operation. Returns `true` if the operation was still pending.
    pub fn cancel(&self, ticket: i64) -> bool {
        self.0.cancel(ticket.cast_unsigned())
    }

    /// Returns `true` if the client still holds the resource identified by the handle `recipe`,
    /// judging by the local clock.
    pub fn holds(&self, recipe: i64) -> bool {
        self.0.holds(recipe.cast_unsigned())
    }

    /// Returns `true` if a leader whose work in `term` has failed with this error should campaign
    /// again.
    pub fn ends_term(&self, term: i64, code: i32, path: Option<String>) -> bool {
        self.0.ends_term(term.cast_unsigned(), code, path.as_deref())
    }

    /// Returns `true` if `task` is still assigned to `worker` under the fencing token `token`.
    pub fn holds_task(&self, worker: i64, task: String, token: i64) -> bool {
        self.0.holds_job(worker.cast_unsigned(), &task, token)
    }

    /// Blocks until inbox items are available and returns them. Returns an empty list once the
    /// final item has been delivered.
    pub fn next(&self) -> Vec<Item> {
        loop {
            if !self.0.wait(None) {
                return Vec::new();
            }
            let items = self.0.drain(BATCH_SIZE);
            if !items.is_empty() {
                return items.into_iter().map(Item::from).collect();
            }
        }
    }

    pub fn session_id(&self) -> i64 {
        self.0.session_id()
    }

    pub fn session_timeout_ms(&self) -> u32 {
        self.0.session_timeout_ms()
    }

    /// Starts closing the client.
    pub fn shut(&self) {
        self.0.close();
    }
}
