//! Tests the wire protocol and the key stores.

mod keystore;
mod round_trip;
mod wire;
