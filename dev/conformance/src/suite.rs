//! The wire suite, which checks over raw sockets that a server implements ZooKeeper's protocol.
//!
//! The suite needs only the server's address. It works under its own root znode and deletes that
//! znode at the end. `WIRE.md` explains how to run the suite and how to add a check.

mod check;
mod checks;
mod client;
mod context;
mod not_covered;
mod report;
mod requests;
mod transcript;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use check::{Check, CheckError};
use checks::GROUPS;
use context::Context;
pub(crate) use context::Options;
use pinfold_proto::OpCode;
use pinfold_proto::records::CreateResponse;
use pinfold_testkit::wire::{ConnectionError, Session, create, handshake};
use report::CheckResult;
pub(crate) use report::{Report, Verdict};

/// The number of checks that run concurrently.
const THREADS: usize = 8;

/// The checks that Apache ZooKeeper fails. Each entry holds the check's title and the reason why
/// Pinfold deliberately behaves differently.
const DIFFERENCES: &[(&str, &str)] = &[
    (
        "the opcode and flags of a create must agree",
        "a mistake must not create the wrong znode type",
    ),
    ("clients cannot call deleteContainer", "ZooKeeper closes the connection without a reply"),
    (
        "a wrong password does not disconnect the session",
        "ZooKeeper disconnects before it checks the password, and session IDs are guessable",
    ),
];

/// Returns the reason why Apache ZooKeeper is expected to fail the check `title`, if there is one.
pub(crate) fn difference(title: &str) -> Option<&'static str> {
    DIFFERENCES.iter().find(|(listed, _)| *listed == title).map(|(_, reason)| *reason)
}

/// Returns the checks that match `filters`, each with its group, in report order.
fn select(filters: &[String]) -> impl Iterator<Item = (&'static check::Group, &'static Check)> {
    let all = GROUPS.iter().flat_map(|group| group.checks.iter().map(move |check| (group, check)));
    all.filter(|(_, check)| check.matches(filters))
}

/// Returns one line with the group, item and title of each check that matches `filters`.
pub(crate) fn list(filters: &[String]) -> String {
    select(filters)
        .map(|(group, check)| format!("{:>12} {:>3}  {}\n", group.name, check.item, check.title))
        .collect()
}

/// Runs the checks that match `filters` against the server at `address` (`host:port`).
///
/// # Errors
/// Returns an error if the suite cannot open a session or create its root znode.
pub(crate) fn run(address: &str, options: &Options, filters: &[String]) -> Result<Report> {
    let root =
        create_root(address).with_context(|| format!("cannot create a znode on {address}"))?;
    let jobs: Vec<_> =
        select(filters).map(|(group, check)| (group, check, OnceLock::new())).collect();
    for (exclusive, threads) in [(true, 1), (false, THREADS)] {
        let next = AtomicUsize::new(0);
        let work = || {
            let indices = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
            for index in indices.take_while(|index| *index < jobs.len()) {
                let (group, check, verdict) = &jobs[index];
                if group.exclusive == exclusive {
                    let root = format!("{root}/{}{index}", group.name.replace(' ', "-"));
                    verdict.get_or_init(|| run_check(Context::new(address, options, root), check));
                }
            }
        };
        std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    }
    // Cleanup is best effort, because the results do not depend on it.
    let _ = delete_root(address, options, &root);
    let results = jobs.into_iter().map(|(group, check, verdict)| {
        let verdict = verdict.into_inner().expect("every check has run");
        CheckResult { group: group.name, item: check.item, title: check.title, verdict }
    });
    Ok(Report { results: results.collect() })
}

fn run_check(context: Context, check: &Check) -> Verdict {
    let created = context.connect().and_then(|mut client| client.create(context.root(), ""));
    let outcome = created.and_then(|_| {
        context.transcript.clear();
        (check.run)(&context)
    });
    match outcome {
        Ok(()) => Verdict::Passed,
        Err(CheckError::NotEnabled(needs)) => Verdict::NotEnabled { needs },
        Err(CheckError::Mismatch { what, expected, actual }) => {
            Verdict::Failed { what, expected, actual, transcript: context.transcript.lines() }
        }
    }
}

fn open_session(address: &str) -> Result<Session, ConnectionError> {
    Session::open(address, &handshake(30_000), Duration::from_secs(30))
}

fn create_root(address: &str) -> Result<String, ConnectionError> {
    let mut session = open_session(address)?;
    let reply = session.call(OpCode::Create, &create("/conformance-", "", 2))?;
    session.call_raw(OpCode::CloseSession.code(), &[])?;
    Ok(reply.record::<CreateResponse>().map_err(ConnectionError::Broken)?.path)
}

/// Deletes the suite's znodes. Znodes with restrictive ACLs remain unless a superuser is given.
fn delete_root(address: &str, options: &Options, root: &str) -> Result<(), ConnectionError> {
    let mut session = open_session(address)?;
    if let Some(credentials) = &options.superuser {
        session.authenticate("digest", credentials)?;
    }
    session.delete_recursive(&format!("/zookeeper/quota{root}"))?;
    session.delete_recursive(root)?;
    session.call_raw(OpCode::CloseSession.code(), &[]).map(drop)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{DIFFERENCES, select};

    #[test]
    fn titles_are_unique_and_every_difference_names_a_check() {
        let titles: BTreeSet<&str> = select(&[]).map(|(_, check)| check.title).collect();
        assert_eq!(titles.len(), select(&[]).count());
        assert!(DIFFERENCES.iter().all(|(title, _)| titles.contains(title)));
    }
}
