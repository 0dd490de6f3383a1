//! Differential testing: runs one program on two servers and compares their replies.
//!
//! A [`Program`] is a sequence of steps taken by several clients, and [`generate`] builds one from
//! a seed. [`execute`] runs a program over raw sockets and records every reply, event and
//! disconnect. Session IDs, timestamps and zxids are recorded relative to the start of the program,
//! so that traces from different servers are comparable. [`find_divergence`] returns the first step
//! at which two traces differ, and [`shrink()`] reduces the program to a minimal reproduction.

mod execution;
mod generator;
mod normalizer;
mod program;
pub(crate) mod rules;
mod shrink;

use anyhow::Result;
use execution::execute;
pub(crate) use generator::generate;
pub(crate) use program::Program;
pub(crate) use shrink::shrink;

/// The first step at which the servers disagree, with each server's trace lines for that step.
pub(crate) struct Divergence {
    pub(crate) step: usize,
    pub(crate) pinfold: Vec<String>,
    pub(crate) zookeeper: Vec<String>,
}

/// Runs `program` on the servers at the two addresses concurrently and compares the traces.
///
/// ZooKeeper runs a copy of the program that the [`rules`] have rewritten.
///
/// # Errors
/// Returns an error if a server is unreachable.
pub(crate) fn find_divergence(
    program: &Program,
    pinfold: &str,
    zookeeper: &str,
) -> Result<Option<Divergence>> {
    let (pinfold, zookeeper) = std::thread::scope(|scope| {
        let pinfold = scope.spawn(|| execute(program, pinfold));
        let zookeeper = execute(&rules::rewrite_for_zookeeper(program).0, zookeeper);
        (pinfold.join().expect("the thread that runs the program panicked"), zookeeper)
    });
    let mut steps = pinfold?.into_iter().zip(zookeeper?).enumerate();
    let first = steps.find(|(_, (pinfold, zookeeper))| pinfold != zookeeper);
    Ok(first.map(|(step, (pinfold, zookeeper))| Divergence { step, pinfold, zookeeper }))
}
