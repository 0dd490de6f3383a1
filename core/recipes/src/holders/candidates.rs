//! Decides from paths alone where a search looks for recipes.

use super::queues::{KAZOO_SEMAPHORE_LOCK, LEASES, contender_kind};
use super::{Kind, is_guid, split_path};
use crate::data::partitioner::{CLAIMS, MEMBERS};
use crate::jobs::layout::names::{OTHER_PARENTS, QUEUE_MARKS};
use crate::lock::election::WAITING;
use crate::lock::naming;

/// Returns the kinds and paths of the recipes to which an ephemeral znode at `path` may belong.
///
/// Any name can be a member's ID, so only the znode's data can rule out a group.
pub fn candidates(path: &str) -> impl Iterator<Item = (Kind, &str)> {
    let (parent, name) = split_path(path);
    let (grandparent, parent_name) = split_path(parent);
    let semaphore = parent.strip_suffix(KAZOO_SEMAPHORE_LOCK).filter(|path| !path.ends_with('/'));
    let found = match (contender_kind(name), semaphore) {
        (Some(Kind::Lock), Some(semaphore)) => {
            [Some((Kind::Semaphore, semaphore)), Some((Kind::Lock, parent))]
        }
        (Some(Kind::Semaphore), _)
            if parent_name == LEASES && naming::CURATOR_LEASE.matches(name) =>
        {
            [Some((Kind::Semaphore, grandparent)), None]
        }
        (Some(kind), _) => [Some((kind, parent)), None],
        _ if parent_name == WAITING && naming::WAITING.matches(name) => {
            [Some((Kind::Election, grandparent)), None]
        }
        _ if parent_name == CLAIMS || parent_name == MEMBERS => {
            [Some((Kind::Partitioner, grandparent)), Some((Kind::Group, parent))]
        }
        _ => [is_guid(name).then_some((Kind::Semaphore, parent)), Some((Kind::Group, parent))],
    };
    found.into_iter().flatten()
}

/// Returns `true` if the child `name` of a znode belongs to a job queue. `has_sibling` tells
/// whether that znode has a child of a given name.
pub(super) fn is_job_queue_child(name: &str, has_sibling: impl Fn(&str) -> bool) -> bool {
    (QUEUE_MARKS.contains(&name) || OTHER_PARENTS.contains(&name))
        && QUEUE_MARKS.into_iter().all(has_sibling)
}

/// Returns `true` if `path` belongs to a job queue, whose own elections and registrations a search
/// skips. `has_child(parent, name)` tells whether a znode exists.
pub fn is_in_job_queue(mut path: &str, has_child: impl Fn(&str, &str) -> bool) -> bool {
    while path != "/" {
        let (parent, name) = split_path(path);
        if is_job_queue_child(name, |sibling| has_child(parent, sibling)) {
            return true;
        }
        path = parent;
    }
    false
}
