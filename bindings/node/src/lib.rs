//! The native module of the Node package, which converts between JavaScript values and
//! `pinfold_glue` types.
//!
//! This module is private to the package, and its interface is declared in `node/src/native.ts`.
//! All methods take positional arguments. Errors are returned as arrays, because an exception
//! thrown from Rust to JavaScript would keep only its message. Inbox items are serialized into a
//! buffer, so that one call can transfer many of them.
//!
//! Every call comes from a JavaScript thread, and no other thread ever enters JavaScript. The
//! runtime only signals a weak thread-safe function, after which the JavaScript thread drains the
//! inbox.

mod argument;
mod client;
mod error;
mod item;
mod job_handle;
mod jobs;
mod log;
mod memory_queue;
mod options;
mod outbox;
mod process;
mod recipe;
mod server;
mod template;
mod value;
mod writer;

use napi_derive::napi;

// The C library's allocator took a fifth of the I/O thread's CPU time in a task queue. This only
// applies to the module's own allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Returns the API table that this module was built with, as JSON.
#[napi]
pub fn api() -> String {
    pinfold_glue::table::json()
}

/// Returns a new unique ID for a worker or master.
#[napi]
pub fn default_id() -> String {
    pinfold_glue::default_id()
}

/// Returns the time in milliseconds on the clock of the deadlines that `pinfold work` sets.
#[napi]
pub fn monotonic_ms() -> f64 {
    pinfold_glue::monotonic_time().as_secs_f64() * 1e3
}
