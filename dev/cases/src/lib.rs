//! Runs the JSON cases in `dev/conformance/cases` through the driver of each language.
//!
//! This is a separate crate so that `cargo x test` can run the job cases without compiling the
//! other conformance tests.

pub mod case;
mod driver;
pub mod json_files;
pub mod matrix;
pub mod pattern;
mod runner;
