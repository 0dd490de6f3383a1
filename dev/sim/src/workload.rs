//! The workloads of a run, which consist of random requests, recipe usage and reconfigurations.

pub(crate) mod inheritance;
pub(crate) mod operator;
pub(crate) mod probes;
pub(crate) mod recipes;
pub(crate) mod requests;
pub(crate) mod service;
