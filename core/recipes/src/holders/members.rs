//! Recognizes groups and partitioners, and compares the owner of each item with its target.

use bytes::Bytes;
use pinfold_client::path::join;
use pinfold_client::{Error, Stat};

use super::queues::contender_kind;
use super::source::read_one;
use super::{
    Entry, Item, Kind, Partition, Recipe, Role, ZnodeSource, has_child, is_guid, split_path,
};
use crate::base::payload::decode;
use crate::data::group::MemberHead;
use crate::data::partitioner::division::{digest, divide_by_hash, divide_evenly};
use crate::data::partitioner::{CLAIMS, MEMBERS, claim_owner};
use crate::lock::claim::FENCE_SEPARATOR;

/// A child of a group's znode.
struct MemberZnode {
    id: String,
    /// `None` if another library has written the znode.
    head: Option<MemberHead>,
    entry: Entry,
}

impl MemberZnode {
    fn new(path: String, data: Bytes, stat: &Stat) -> MemberZnode {
        let record = is_member_record(&data).then(|| decode::<MemberHead>(&data).ok()).flatten();
        let (head, body) = record.unzip();
        let id = split_path(&path).1.to_owned();
        let role = Role::Member { id: id.clone(), capacity: capacity(head.as_ref()) };
        MemberZnode { id, head, entry: Entry::new(path, body.unwrap_or(data), stat, role) }
    }

    fn items_digest(&self) -> Option<&str> {
        self.head.as_ref()?.items_digest.as_deref()
    }
}

fn capacity(head: Option<&MemberHead>) -> u32 {
    head.map_or(1, |head| head.capacity)
}

/// Returns `true` if `data` starts like the znode of a member that Pinfold has written.
pub fn is_member_record(data: &[u8]) -> bool {
    data.starts_with(br#"{"capacity":"#)
}

/// Returns `true` if `names` are those of a partitioner's children.
pub(super) fn has_partitioner_children(names: &[String]) -> bool {
    has_child(names, MEMBERS) && has_child(names, CLAIMS)
}

/// Returns the group at `path`, whose children are `names`, without the members that the source
/// may not read.
pub(super) async fn read_group(
    source: &impl ZnodeSource,
    path: &str,
    names: &[String],
) -> Result<Option<Recipe>, Error> {
    let ids = names.iter().filter(|name| contender_kind(name).is_none());
    let mut paths: Vec<_> = ids.map(|id| join(path, id)).collect();
    if paths.is_empty() || is_part_of_partitioner(source, path).await {
        return Ok(None);
    }
    paths.sort_unstable();
    let reads = source.read(&paths).await?;

    let live = paths.into_iter().zip(reads).filter_map(|(path, read)| {
        let (data, stat) = read.ok().flatten()?;
        stat.is_ephemeral().then(|| MemberZnode::new(path, data, &stat))
    });
    let members: Vec<_> = live.collect();
    let is_group = members.iter().any(|member| member.head.is_some());
    let entries = members.into_iter().map(|member| member.entry);
    Ok(is_group.then(|| Recipe::new(path, Kind::Group, entries.collect())))
}

async fn is_part_of_partitioner(source: &impl ZnodeSource, path: &str) -> bool {
    let (parent, name) = split_path(path);
    let sibling = match name {
        MEMBERS => CLAIMS,
        CLAIMS => MEMBERS,
        _ => return false,
    };
    // A sibling that the source may not read exists too.
    !matches!(read_one(source, &join(parent, sibling)).await, Ok(None))
}

/// Returns the partitioner at `path`, whose children are `names`.
pub(super) async fn read_partitioner(
    source: &impl ZnodeSource,
    path: &str,
    names: &[String],
) -> Result<Option<Recipe>, Error> {
    if !has_partitioner_children(names) {
        return Ok(None);
    }
    let members = read_members(source, &join(path, MEMBERS)).await?;
    if !members.is_empty() && members.iter().all(|member| member.head.is_none()) {
        return Ok(None);
    }
    let Some(items) = read_claims(source, &join(path, CLAIMS)).await? else {
        return Ok(None);
    };

    let partition = Some(compare(&members, items).await);
    let entries = members.into_iter().map(|member| member.entry).collect();
    Ok(Some(Recipe { partition, ..Recipe::new(path, Kind::Partitioner, entries) }))
}

/// Reads all children of `parent`, because the members count each of them in the division.
async fn read_members(source: &impl ZnodeSource, parent: &str) -> Result<Vec<MemberZnode>, Error> {
    let mut ids = source.children(parent).await?;
    ids.sort_unstable();
    let paths: Vec<_> = ids.iter().map(|id| join(parent, id)).collect();
    let reads = source.read(&paths).await?;

    let mut members = Vec::with_capacity(paths.len());
    for (path, read) in paths.into_iter().zip(reads) {
        members.extend(read?.map(|(data, stat)| MemberZnode::new(path, data, &stat)));
    }
    Ok(members)
}

/// Reads the claimed items in sorted order, without their targets. Returns `None` if `parent` has
/// only persistent children, which are an application's own data.
async fn read_claims(source: &impl ZnodeSource, parent: &str) -> Result<Option<Vec<Item>>, Error> {
    let mut names = source.children(parent).await?;
    names.sort_unstable();
    // An item can be named like a fence, but it then has a fence of its own.
    let mut fenced: Vec<_> = names.iter().filter_map(|name| fenced_item(name)).collect();
    fenced.retain(|item| fenced_item(item).is_some());
    let is_claim = |name: &&String| fenced_item(name).is_none() || fenced.contains(&name.as_str());
    let names: Vec<_> = names.iter().filter(is_claim).collect();
    let paths: Vec<_> = names.iter().map(|name| join(parent, name)).collect();

    let mut items = Vec::with_capacity(names.len());
    let mut has_ephemeral = false;
    for (name, read) in names.into_iter().zip(source.read(&paths).await?) {
        let Some((data, stat)) = read? else { continue };
        has_ephemeral |= stat.is_ephemeral();
        items.push(Item {
            name: name.clone(),
            owner: claim_owner(&data),
            target: None,
            token: stat.czxid,
            claimed_ms: stat.ctime,
        });
    }
    Ok((has_ephemeral || items.is_empty()).then_some(items))
}

/// Returns the name of the claim whose fence is called `name`.
fn fenced_item(name: &str) -> Option<&str> {
    name.rsplit_once(FENCE_SEPARATOR).filter(|(_, id)| is_guid(id)).map(|(item, _)| item)
}

/// Divides the claimed `items` as the members do.
async fn compare(members: &[MemberZnode], mut items: Vec<Item>) -> Partition {
    let digests: Vec<_> = members.iter().filter_map(MemberZnode::items_digest).collect();
    let lists_differ = digests.iter().any(|other| *other != digests[0]);
    let agreed = digests.first().filter(|_| !lists_differ && digests.len() == members.len());
    let asks_for_even = |member: &MemberZnode| member.head.as_ref().is_some_and(|head| head.even);
    let is_even = agreed.is_some() && members.iter().all(asks_for_even);

    // The list is not stored, but the claimed items are the whole list if they have its digest.
    let names: Vec<_> = items.iter().map(|item| item.name.clone()).collect();
    let all_owned = match agreed {
        Some(agreed) => Some(*agreed == digest(&names)),
        None => members.is_empty().then_some(false),
    };

    let weights: Vec<_> =
        members.iter().map(|member| (&*member.id, capacity(member.head.as_ref()))).collect();
    let targets = match (is_even, all_owned) {
        (false, _) => divide_by_hash(&names, &weights).await,
        (true, Some(true)) => divide_evenly(&names, &weights).await,
        (true, _) => Vec::new(),
    };
    for (item, target) in items.iter_mut().zip(targets) {
        item.target = target.map(str::to_owned);
    }
    Partition { is_even, lists_differ, all_owned, items }
}
