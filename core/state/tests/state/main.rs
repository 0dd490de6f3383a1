//! Tests the state machine through its public API.

mod digest;
mod reconfiguration;
mod semantics;
