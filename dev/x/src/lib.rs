//! The build tool behind `cargo x`.
//!
//! This crate builds, checks, tests and packages the project. It does not link the product, so that
//! it compiles quickly and still runs when the product does not compile. The generators, the demo
//! and the test harnesses are separate programs in `dev` that `cargo x` builds on demand and
//! starts. They use this library to build the packages that they test, and to report test counts to
//! `cargo x test`.

pub mod build;
mod check;
pub mod cli;
mod environment;
mod examples;
pub mod files;
mod fuzz;
mod guides;
mod packages;
pub mod processes;
pub mod scenario;
pub mod step;
pub mod test;
mod tidy;
mod tools;
