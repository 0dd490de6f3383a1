//! Tests the layer that all bindings share, through its public API.

mod error_outcomes;
mod inbox;
mod recipes;
mod server;
