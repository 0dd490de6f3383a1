//! Finds the recipes in the server's own tree, for the console and the metrics.
//!
//! The search uses the index of ephemeral znodes that the sessions need anyway, so writes cost
//! nothing more. It locks the state for only a few hundred znodes at a time, and must run on a
//! blocking thread.

use std::time::Duration;

use futures::FutureExt;
use pinfold_client::Error;
use pinfold_proto::ErrorCode;
use pinfold_proto::path::join;
use pinfold_recipes::internal::holders::{self, Kind, Lookup, Recipe, ZnodeSource};
use pinfold_recipes::internal::inspect::TreeReader;
use tokio::task::coop::unconstrained;

use super::console::CallerTree;
use crate::shared::Shared;

/// The number of znodes for which the state is locked at once.
const STEP: usize = 512;
/// The pause after a full step. Unlocking the state wakes a waiting writer, but does not hand it
/// the lock, so a search that locked again at once would starve it.
const STEP_PAUSE: Duration = Duration::from_micros(100);

/// Calls `visit` with the kind and the path of each recipe to which an ephemeral znode may belong,
/// once for each znode. `visit` runs while the state is locked.
pub(super) fn scan(shared: &Shared, mut visit: impl FnMut(Kind, &str)) {
    let mut position = (i64::MIN, String::new());
    loop {
        let state = shared.state();
        let mut last = None;
        let step = state.ephemerals_after(position.0, &position.1).take(STEP);
        for (index, (session, znode)) in step.enumerate() {
            let is_member = || {
                let data = state.node_at(znode).and_then(|node| node.data.as_deref());
                data.is_some_and(holders::is_member_record)
            };
            for (kind, path) in holders::candidates(znode) {
                if kind != Kind::Group || is_member() {
                    visit(kind, path);
                }
            }
            // A step that is not full has reached the end.
            last = (index + 1 == STEP).then_some((session, znode));
        }
        let Some((session, znode)) = last else { return };
        position = (session, znode.to_string());
        drop(state);
        std::thread::sleep(STEP_PAUSE);
    }
}

/// Returns `true` if `path` belongs to a job queue, which has its own pages and metrics.
pub(super) fn is_in_job_queue(shared: &Shared, path: &str) -> bool {
    let exists = |parent: &str, name: &str| shared.state().node_at(&join(parent, name)).is_some();
    holders::is_in_job_queue(path, exists)
}

/// Returns the recipes at `path`, or `NO_AUTH` if the caller may not read one of their znodes.
pub(super) fn recipes_at(tree: &CallerTree<'_>, path: &str) -> Result<Vec<Recipe>, Error> {
    // The tree never waits, and without a budget, neither does the division of the items.
    let recipes = unconstrained(holders::recipes_at(tree, path)).now_or_never();
    recipes.unwrap_or_else(|| Err(Error::protocol(ErrorCode::SystemError)))
}

impl ZnodeSource for CallerTree<'_> {
    async fn children(&self, path: &str) -> Result<Vec<String>, Error> {
        let prefix = join(path, "");
        let mut names: Vec<String> = Vec::new();
        loop {
            let bound = names.last().map(|name| join(path, name)).unwrap_or_default();
            let state = self.shared.state();
            let Some(parent) = self.readable(&state, path)? else { return Ok(names) };
            let known = names.len();
            let children = parent.children_after(&bound).take(STEP);
            names.extend(children.map(|child| child[prefix.len()..].to_owned()));
            if names.len() - known < STEP {
                return Ok(names);
            }
            drop(state);
            std::thread::sleep(STEP_PAUSE);
        }
    }

    async fn read(&self, paths: &[String]) -> Result<Vec<Lookup>, Error> {
        let read = |path: &String| Ok(self.get(path)?.map(|znode| (znode.data, znode.stat)));
        Ok(paths.iter().map(read).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
    use std::thread;
    use std::time::Instant;

    use pinfold_proto::OpCode;
    use pinfold_testkit::RawClient;
    use pinfold_testkit::raw_client::PATIENCE;
    use pinfold_testkit::wire::create;

    use super::*;
    use crate::Server;

    const EPHEMERAL_SEQUENTIAL: i32 = 3;
    const STEPS: usize = 16;

    /// Creates as many contenders of a lock as fill [`STEPS`] steps.
    fn create_contenders(client: &mut RawClient) {
        let prefix = "/lock/4cd1fabcad80444da9f01d4a7a5b2b5c-write-";
        client.create("/lock", "");
        for _ in 0..STEPS {
            for _ in 0..STEP {
                client.send(OpCode::Create, &create(prefix, "", EPHEMERAL_SEQUENTIAL));
            }
            for _ in 0..STEP {
                client.reply().unwrap();
            }
        }
    }

    /// Scans beside a writer. Returns the number of gaps between visits that had a write.
    fn scan_beside_writer(shared: &Shared) -> usize {
        let (writes, is_done) = (AtomicUsize::new(0), AtomicBool::new(false));
        let mut writes_at_visit = Vec::new();
        thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::SeqCst) {
                    let state = shared.state_mut();
                    writes.fetch_add(1, Ordering::SeqCst);
                    drop(state);
                    thread::sleep(STEP_PAUSE);
                }
            });
            scan(shared, |_, _| writes_at_visit.push(writes.load(Ordering::SeqCst)));
            is_done.store(true, Ordering::SeqCst);
        });
        BTreeSet::from_iter(writes_at_visit).len().saturating_sub(1)
    }

    #[test]
    fn writes_pass_between_the_steps_of_a_scan() {
        let server = Server::builder().start().unwrap();
        let mut client = RawClient::connect(&server.address());
        create_contenders(&mut client);

        // On a busy machine, a woken writer can preempt even a scan that never pauses. We therefore
        // also check the pauses, which a writer on another core needs.
        let mut visits = Vec::new();
        scan(server.shared(), |_, _| visits.push(Instant::now()));
        assert_eq!(visits.len(), STEPS * STEP);
        for first in (1..STEPS).map(|step| step * STEP) {
            assert!(visits[first] - visits[first - 1] >= STEP_PAUSE, "no pause at {first}");
        }

        // A busy machine may not run the writer during a pause, so the scan gets several tries.
        let deadline = Instant::now() + PATIENCE;
        loop {
            let interruptions = scan_beside_writer(server.shared());
            if interruptions >= STEPS * 3 / 4 {
                break;
            }
            assert!(Instant::now() < deadline, "only {interruptions} writes have passed");
            // The session must outlast the tries.
            client.stat("/lock");
        }
    }
}
