//! Tests the `pinfold` program as a child process.

mod commands;
mod durability;
mod offline;
