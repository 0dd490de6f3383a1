//! A map from paths to znodes, split into small copy-on-write shards.
//!
//! The map uses linear hashing. The number of shards grows with the number of znodes, and each new
//! shard is split off from a single existing shard. An insert therefore moves only a few znodes,
//! regardless of the size of the map. Cloning the map copies one reference per shard, and a later
//! write copies only the shard that it modifies.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::hint::black_box;
use std::sync::Arc;

use arcstr::ArcStr;

use crate::node::Node;

/// The average number of znodes per shard. Smaller shards make cloning the map more expensive,
/// while larger shards make writes after a clone more expensive.
const SHARD_NODES: usize = 32;
/// The number of slots added when a shard is full. Growing in small steps keeps unused capacity
/// low.
const GROWTH_STEP: usize = 8;

/// A znode and its path.
#[derive(Clone, Debug)]
struct Slot {
    path: ArcStr,
    node: Arc<Node>,
}

/// An unordered list of znodes, with the hash of each path stored in a parallel vector.
///
/// A lookup scans the hashes, and only compares a path if its hash equals the requested hash.
/// Splitting a shard does not have to read any paths.
#[derive(Clone, Debug, Default)]
struct Shard {
    hashes: Vec<u32>,
    slots: Vec<Slot>,
}

impl Shard {
    fn with_capacity(nodes: usize) -> Shard {
        let capacity = (nodes + 1).next_multiple_of(GROWTH_STEP);
        Shard { hashes: Vec::with_capacity(capacity), slots: Vec::with_capacity(capacity) }
    }

    fn find(&self, hash: u32, path: &str) -> Option<usize> {
        let mut candidates = self.hashes.iter().enumerate();
        let is_match =
            |(index, stored): &(usize, &u32)| **stored == hash && *self.slots[*index].path == *path;
        candidates.find(is_match).map(|(index, _)| index)
    }

    fn push(&mut self, hash: u32, slot: Slot) {
        if self.slots.len() == self.slots.capacity() {
            let capacity = if self.slots.is_empty() { SHARD_NODES } else { GROWTH_STEP };
            self.hashes.reserve_exact(capacity);
            self.slots.reserve_exact(capacity);
        }
        self.hashes.push(hash);
        self.slots.push(slot);
    }
}

/// A sharded map from paths to znodes.
#[derive(Clone, Debug)]
pub(crate) struct Shards {
    shards: Vec<Arc<Shard>>,
    // The hasher only selects a znode's shard and never affects an outcome or an ordering. Its keys
    // are random, so a client cannot craft paths that all land in the same shard.
    hasher: RandomState,
    nodes: usize,
}

impl Default for Shards {
    fn default() -> Shards {
        Shards { shards: vec![Arc::default()], hasher: RandomState::new(), nodes: 0 }
    }
}

impl FromIterator<(ArcStr, Arc<Node>)> for Shards {
    /// Builds a map from znodes with distinct paths, one shard after another. Inserting them would
    /// take several cache misses for each znode.
    fn from_iter<I: IntoIterator<Item = (ArcStr, Arc<Node>)>>(nodes: I) -> Shards {
        let mut map = Shards::default();
        let hashed = nodes.into_iter().map(|(path, node)| (map.hash(&path), Slot { path, node }));
        let mut hashed: Vec<_> = hashed.collect();
        map.nodes = hashed.len();
        map.shards.resize(map.nodes.div_ceil(SHARD_NODES).max(1), Arc::default());
        hashed.sort_unstable_by_key(|(hash, _)| map.shard_of(*hash));
        while let Some(index) = hashed.last().map(|(hash, _)| map.shard_of(*hash)) {
            let count =
                hashed.iter().rev().take_while(|(hash, _)| map.shard_of(*hash) == index).count();
            let mut shard = Shard::with_capacity(count);
            for (hash, slot) in hashed.drain(hashed.len() - count..) {
                shard.push(hash, slot);
            }
            map.shards[index] = Arc::new(shard);
        }
        map
    }
}

impl Shards {
    pub(crate) fn len(&self) -> usize {
        self.nodes
    }

    pub(crate) fn get(&self, path: &str) -> Option<(&ArcStr, &Arc<Node>)> {
        let hash = self.hash(path);
        let shard = &self.shards[self.shard_of(hash)];
        let slot = &shard.slots[shard.find(hash, path)?];
        Some((&slot.path, &slot.node))
    }

    /// Looks up several znodes, and returns those that exist.
    ///
    /// In a large map, each step of a lookup misses the cache. Taking one step for all paths before
    /// the next step lets the processor wait for these misses at the same time.
    pub(crate) fn get_all(&self, paths: &[ArcStr]) -> Vec<(ArcStr, Arc<Node>)> {
        for path in paths {
            black_box(path.as_bytes().last().copied());
        }
        let hashes: Vec<u32> = paths.iter().map(|path| self.hash(path)).collect();
        let shards: Vec<&Shard> =
            hashes.iter().map(|hash| &*self.shards[self.shard_of(*hash)]).collect();
        for shard in &shards {
            black_box((shard.hashes.first().copied(), shard.hashes.last().copied()));
        }
        let position =
            |(shard, hash): (&&Shard, &u32)| shard.hashes.iter().position(|stored| stored == hash);
        let positions: Vec<_> = shards.iter().zip(&hashes).map(position).collect();
        for (shard, position) in shards.iter().zip(positions) {
            black_box(position.map(|at| Arc::as_ptr(&shard.slots[at].node)));
        }
        let found = shards
            .iter()
            .zip(hashes)
            .zip(paths)
            .filter_map(|((shard, hash), path)| Some(&shard.slots[shard.find(hash, path)?]));
        let found: Vec<&Slot> = found.collect();
        // An atomic increment waits for its own miss, so load all znodes before cloning any.
        for Slot { node, .. } in &found {
            black_box((Arc::strong_count(node), node.owner));
            black_box(node.data.as_ref().map(|data| (data.first().copied(), data.last().copied())));
        }
        found.into_iter().map(|slot| (slot.path.clone(), slot.node.clone())).collect()
    }

    /// Returns a mutable reference to a znode, copying its shard first if the shard is shared.
    pub(crate) fn get_mut(&mut self, path: &str) -> Option<(&ArcStr, &mut Arc<Node>)> {
        let hash = self.hash(path);
        let index = self.shard_of(hash);
        let found = self.shards[index].find(hash, path)?;
        let slot = &mut Arc::make_mut(&mut self.shards[index]).slots[found];
        Some((&slot.path, &mut slot.node))
    }

    /// Inserts a znode and returns the previous znode at that path, if there was one.
    pub(crate) fn insert(&mut self, path: ArcStr, node: Arc<Node>) -> Option<Arc<Node>> {
        let hash = self.hash(&path);
        let index = self.shard_of(hash);
        let found = self.shards[index].find(hash, &path);
        let shard = Arc::make_mut(&mut self.shards[index]);
        if let Some(found) = found {
            return Some(std::mem::replace(&mut shard.slots[found].node, node));
        }
        shard.push(hash, Slot { path, node });
        self.nodes += 1;
        if self.nodes > self.shards.len() * SHARD_NODES {
            self.split();
        }
        None
    }

    /// Removes a znode and returns it along with its stored path.
    pub(crate) fn remove(&mut self, path: &str) -> Option<(ArcStr, Arc<Node>)> {
        let hash = self.hash(path);
        let index = self.shard_of(hash);
        let found = self.shards[index].find(hash, path)?;
        let shard = Arc::make_mut(&mut self.shards[index]);
        shard.hashes.swap_remove(found);
        self.nodes -= 1;
        let Slot { path, node } = shard.slots.swap_remove(found);
        Some((path, node))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ArcStr, &Arc<Node>)> {
        let slots = self.shards.iter().flat_map(|shard| &shard.slots);
        slots.map(|slot| (&slot.path, &slot.node))
    }

    fn hash(&self, path: &str) -> u32 {
        self.hasher.hash_one(path) as u32
    }

    /// Returns the index of the shard for `hash`. The index consists of the low bits of the hash.
    /// If the shard with that index does not exist yet, we drop the highest bit of the index.
    fn shard_of(&self, hash: u32) -> usize {
        let mask = self.shards.len().next_power_of_two() - 1;
        let wanted = hash as usize & mask;
        if wanted < self.shards.len() { wanted } else { wanted & (mask >> 1) }
    }

    /// Adds a shard by splitting an existing shard in two.
    fn split(&mut self) {
        let new = self.shards.len();
        let old = new ^ (1 << new.ilog2());
        self.shards.push(Arc::default());
        let source = Arc::unwrap_or_clone(std::mem::take(&mut self.shards[old]));
        let moved_count = source.hashes.iter().filter(|hash| self.shard_of(**hash) == new).count();
        let mut retained = Shard::with_capacity(source.hashes.len() - moved_count);
        let mut moved = Shard::with_capacity(moved_count);
        for (hash, slot) in source.hashes.into_iter().zip(source.slots) {
            let target = if self.shard_of(hash) == new { &mut moved } else { &mut retained };
            target.push(hash, slot);
        }
        self.shards[old] = Arc::new(retained);
        self.shards[new] = Arc::new(moved);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn node(version: i32) -> Arc<Node> {
        Arc::new(Node {
            data: None,
            acl: Arc::default(),
            czxid: 0,
            mzxid: 0,
            pzxid: 0,
            ctime_ms: 0,
            mtime_ms: 0,
            version,
            creations: 0,
            skipped: 0,
            aversion: 0,
            owner: 0,
            children: None,
        })
    }

    #[test]
    fn behaves_as_a_map_and_clones_are_isolated() {
        let mut shards = Shards::default();
        let mut model = BTreeMap::new();
        let mut snapshots = Vec::new();
        let mut seed = 7u64;
        for step in 0..20_000 {
            seed = seed.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            let path = format!("/{}", (seed >> 33) % 5000);
            let before = match seed >> 20 & 3 {
                0 => (shards.remove(&path).map(|(_, node)| node), model.remove(&path)),
                _ => (shards.insert(path.as_str().into(), node(step)), model.insert(path, step)),
            };
            assert_eq!(before.0.map(|node| node.version), before.1);
            if step % 5000 == 0 {
                snapshots.push((shards.clone(), model.clone()));
            }
        }
        snapshots.push((shards, model));
        for (shards, model) in snapshots {
            assert_eq!(shards.len(), model.len());
            let found = shards.iter().map(|(path, node)| (path.to_string(), node.version));
            assert_eq!(found.collect::<BTreeMap<_, _>>(), model);
            let get = |path: &String| shards.get(path).map(|(_, node)| node.version);
            assert!(model.iter().all(|(path, version)| get(path) == Some(*version)));
            assert!(shards.get("/none").is_none());
        }
    }
}
