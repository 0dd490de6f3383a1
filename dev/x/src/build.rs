//! Builds the workspace and the language packages, and downloads third-party software.
//!
//! The examples, the conformance tests and the demo all run programs from this repository's
//! sources. [`languages`] prepares such a program in any language by calling
//! [`python::interpreter`], [`node::prepare`] or [`capi::compile`]. These functions use the
//! development profile and return quickly if nothing has changed.

pub(crate) mod binary;
pub mod cache;
pub mod capi;
pub(crate) mod console;
pub mod debian;
pub(crate) mod docs;
pub(crate) mod installation;
pub mod kotlin;
pub mod languages;
pub mod maven;
pub mod node;
pub mod postgres;
pub mod python;
pub mod release;
pub(crate) mod rust;
pub mod server;
pub mod target;
pub mod third_party;
pub mod workspace;
pub mod zookeeper;
