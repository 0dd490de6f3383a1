//! The language-neutral layer that the C, Python, Node and Kotlin bindings are built on.
//!
//! A binding converts its arguments into an [`Op`] and submits it to a [`Client`], which returns a
//! [`Ticket`]. The result arrives later through the client's inbox. The inbox is a single queue of
//! completions, watch events, state changes and recipe events, in the order in which the session
//! observed them.
//!
//! The binding is woken once when the inbox becomes non-empty, and drains it on its own thread. As
//! a result, runtime threads never enter Python or JavaScript, and never run user code.
//!
//! In this crate, the *host* is the program that uses a binding, including its interpreter or event
//! loop. The *API table* is the description of all operations in the [`table`] module.

pub mod api;
pub mod app;

mod argument;
mod client;
pub mod enumeration;
mod error;
mod fork;
mod inbox;
mod invocation;
pub mod jobs;
mod liveness;
mod log;
mod memory_queue;
mod op;
mod operations;
mod options;
pub mod outbox;
mod running;
pub mod runtime;
mod server;
mod slot;
pub mod table;
pub mod template;
mod value;
mod waker;

pub use argument::Argument;
pub use client::{Call, Client, Connecting, Ticket, end_detached_sessions_at_exit};
pub use error::{Error, Outcome, name_of};
pub use fork::{ForkWarning, Owner};
pub use log::{Log, LogRecord};
pub use memory_queue::MemoryQueue;
pub use op::Op;
pub use operations::RecipeCall;
pub use options::Options;
pub use pinfold_client::internal::WatcherId;
pub use pinfold_client::{
    Acl, AddWatchMode, ClientInfo, CreateMode, EventKind, Id, MultiOp, MultiResult, ReadOp,
    ReadResult, Request, SessionState, Stat, WatchEvent, WatcherType,
};
pub use pinfold_recipes::AttemptDetails;
pub use pinfold_recipes::internal::Start;
pub use pinfold_recipes::internal::{ProvidedHold, default_id, error_type_of};
pub use pinfold_system::{StopSignals, monotonic_time};
pub use server::{Server, ServerOptions};
pub use value::{Field, Item, RecipeEvent, RecipeEventKind, Record, Value};
pub use waker::Waker;

/// Checks a job's metadata as a submission does, without a client.
///
/// # Errors
///
/// Returns `INVALID_ARGUMENT` if the metadata is too large or has an invalid name.
pub fn check_metadata(entries: Vec<(String, String)>) -> Result<(), Error> {
    Ok(pinfold_recipes::TaskOptions::new().metadata(entries).validate()?)
}
