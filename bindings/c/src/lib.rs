//! The C interface of Pinfold, built as libpinfold.
//!
//! The entry points only convert between C and Rust. They copy their arguments, submit an operation
//! to `pinfold_glue`, and expose the result through a reply handle. Each C object has its own
//! module. `cargo x gen` generates pinfold.h from these sources and from the API table in
//! `pinfold_glue`, so the doc comments of exported items appear in the header.
//!
//! Every entry point upholds the following rules:
//!
//! - Panics and failed assertions never propagate to C.
//! - NULL pointers and invalid UTF-8 are reported with a status code, as are handles that are
//!   unknown, freed, closed or inherited through a fork.
//! - Borrowed arguments are copied before the call returns, and only after their size is checked.
//! - The call also works in an exit handler, where ordinary thread-locals have been destroyed.
//! - Each `user_data` is destroyed exactly once.

#![allow(non_camel_case_types, reason = "the type names must match the C header")]
#![allow(
    unsafe_code,
    reason = "`no_mangle` is unsafe; only `argconv` and `exceptions` have unsafe blocks"
)]
#![allow(clippy::too_many_arguments, reason = "C has no default arguments")]

pub mod app;
pub mod argconv;
pub mod attempt;
mod callbacks;
pub mod client;
pub mod dispatch;
pub mod election;
mod exceptions;
pub mod failure;
pub mod generated;
pub mod job;
mod job_handle;
pub mod json;
pub mod kinds;
mod latch;
pub mod log;
pub mod multi;
pub mod multi_read;
mod part_result;
pub mod partitioner;
mod registry;
pub mod reply;
pub mod result;
mod run_stop;
pub mod server;
pub mod state_watch;
mod term;
mod thread_state;
pub mod version;
