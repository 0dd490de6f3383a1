//! Tests the `pinfold` program as a child process.

mod commands;
mod durability;
mod offline;

pinfold_testkit::process::remove_production_variables!();
