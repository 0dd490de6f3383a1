//! Runs the JSON cases in `dev/conformance/cases` through the driver of each language.
//!
//! The library contains nothing else, so that `cargo x test` can run the job cases without
//! compiling the other conformance tests. Those are modules of the program in `src`.

pub mod case;
mod driver;
pub mod json_files;
pub mod matrix;
pub mod pattern;
mod runner;
