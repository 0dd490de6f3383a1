//! Checks that caches and views of a group reach the state of the servers.

use pinfold_recipes::{Member, TreeCache};
use pinfold_state::StateMachine;

/// The root of the cached tree, whose children are created, changed and deleted at random.
pub(crate) const CACHED: &str = "/cached";
/// A child of [`CACHED`] that changes several times in each round trip of the distant client.
pub(crate) const BUSY: &str = "/cached/busy";
/// The number of writes to [`BUSY`] by which a cache may lag. They take about three seconds.
const MAX_LAG: i32 = 75;

/// Returns the sorted names of the children of `path`.
pub(super) fn children(state: &StateMachine, path: &str) -> Vec<String> {
    let mut names: Vec<String> = (state.get_children(path, &[]).into_iter())
        .flat_map(|(names, _)| names.into_iter().map(|name| name.to_string()))
        .collect();
    names.sort_unstable();
    names
}

/// Checks a cache of [`CACHED`], in which only [`BUSY`] has changed recently.
pub(crate) fn check_tree(cache: &TreeCache, state: &StateMachine) -> Result<(), String> {
    let (cached, names) = (cache.children(CACHED), children(state, CACHED));
    for path in names.iter().map(|name| format!("{CACHED}/{name}")) {
        let Ok((_, stat)) = state.get_data(&path, &[]) else { continue };
        let seen = cache.get(&path).map(|node| node.stat).unwrap_or_default();
        let lag = stat.version - seen.version;
        if path == BUSY {
            verify!(lag <= MAX_LAG, "a cache is {lag} writes behind {path}")?
        } else {
            verify!(seen.mzxid == stat.mzxid, "a cache has {path} at {seen:?}")?
        }
    }
    verify!(cached == names, "a cache lists {cached:?} instead of {names:?}")
}

/// Checks a view of the group at `path`, whose members have not changed recently.
pub(crate) fn check_group(path: &str, view: &[Member], state: &StateMachine) -> Result<(), String> {
    let token = |id: &str| state.get_data(&format!("{path}/{id}"), &[]).map_or(0, |it| it.1.czxid);
    let expected: Vec<_> = children(state, path).into_iter().map(|id| (token(&id), id)).collect();
    let seen: Vec<_> = view.iter().map(|member| (member.token, member.id.clone())).collect();
    verify!(seen == expected, "a view of {path} has {seen:?} instead of {expected:?}")
}
