//! Lists the tests that cannot pass on older releases of Apache ZooKeeper.

/// A test that fails on older ZooKeeper releases. The tuple holds the test's name, the first
/// `(major, minor)` release that passes, and the reason for the failure.
type Gap = (&'static str, (u32, u32), &'static str);

/// Before 3.6, the client emulates persistent watches with one-shot watches.
const EMULATED: &str = "an emulated persistent watch delivers its event after the reply";

const CASES: &[Gap] = &[
    ("built-in znodes", (3, 5), "`/zookeeper/config` does not exist"),
    ("container and TTL znodes", (3, 5), "container and TTL znodes are not supported"),
    ("multi delivers events in order before its reply", (3, 6), EMULATED),
    ("watches are removed by type", (3, 6), EMULATED),
    ("multi read", (3, 6), "`multiRead` is not supported"),
    (
        "ephemerals, descendants and identities",
        (3, 7),
        "`whoAmI` needs 3.7, and `getEphemerals` and `getAllChildrenNumber` need 3.6",
    ),
    ("chroot edge cases", (3, 6), "`getEphemerals` and `multiRead` are not supported"),
    ("enforced quotas", (3, 7), "quotas are tracked but not enforced"),
    ("access control lists", (3, 8), "`exists` does not check the ACL"),
];

/// The recipe tests that fail on older releases. An entry applies to every test whose path contains
/// the entry's name.
const RECIPE_TESTS: &[Gap] = &[
    ("contender_without_read_permission_leaves_the_queue", (3, 6), "needs `getAllChildrenNumber`"),
    ("paused_queue_assigns_no_tasks_to_workers", (3, 6), EMULATED),
    ("resumed_queue_starts_with_its_most_urgent_task", (3, 6), EMULATED),
];

/// Cases that pass on every release, because the client uses a fallback on older ones.
const FALLBACK_CASES: &[&str] = &[
    "create and stat",
    "sequential znodes",
    "multi applies all operations",
    "persistent watch",
    "recursive watch",
    "a session survives a lost connection",
];

/// Returns `true` if `case` behaves differently on an older ZooKeeper release. Such a case either
/// fails there or makes the client use a fallback.
pub(crate) fn depends_on_release(case: &str) -> bool {
    FALLBACK_CASES.contains(&case) || CASES.iter().any(|(name, ..)| *name == case)
}

/// Returns the reason why `case` fails on `version` (such as `3.4.14`), or `None` if it must pass.
pub(crate) fn reason(case: &str, version: &str) -> Option<&'static str> {
    affecting(CASES, version).find(|(name, _)| *name == case).map(|(_, reason)| reason)
}

/// Returns the name and the reason of each recipe test that fails on `version`.
pub(crate) fn recipe_tests(version: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    affecting(RECIPE_TESTS, version)
}

fn affecting(gaps: &[Gap], version: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let gaps = gaps.iter().filter(move |(_, since, _)| is_before(version, *since));
    gaps.map(|(name, _, reason)| (*name, *reason))
}

/// Returns `true` if `version` (such as `3.4.14`) is older than the `(major, minor)` release.
pub(crate) fn is_before(version: &str, release: (u32, u32)) -> bool {
    let mut numbers = version.split('.').map_while(|number| number.parse::<u32>().ok());
    numbers.next().zip(numbers.next()).is_some_and(|own| own < release)
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_listed_case_exists() {
        let cases = pinfold_conformance::case::Subject::Client.load_cases().unwrap();
        for name in super::CASES.iter().map(|(name, ..)| name).chain(super::FALLBACK_CASES) {
            assert!(cases.iter().any(|case| case.name == *name), "no case is named {name:?}");
        }
    }
}
