//! A task queue in memory, on which the test modes of the SDKs run.
//!
//! The queue keeps the records that the servers would store, and changes them with the functions of
//! the real queue: the same validation, key policy, settlements, dependency graph and messages.
//! This module only replaces the requests between those functions. It performs no I/O, and needs no
//! runtime.
//!
//! The queue runs no handler. Each call adds its consequences to the caller's [`Agenda`], and the
//! caller takes those [`Step`]s one by one. A job therefore runs in the thread of the call that
//! made it ready, and a handler can call the queue again with an agenda of its own.
//!
//! It differs from a real queue on purpose in that delays, backoffs, priorities, deadlines, limits
//! and retention have no effect.

mod agenda;
mod attempts;
mod dependencies;
mod queue;
mod retry;
mod schedules;
mod submission;
mod tasks;
mod views;
mod workflow;

pub use agenda::{Agenda, Step};
pub use queue::MemoryQueue;
