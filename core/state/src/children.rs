//! A sorted set of a znode's children. The set is cheap to share with a snapshot.

use std::sync::Arc;

use arcstr::ArcStr;

/// The maximum number of paths in a chunk. A chunk that grows larger is split.
const CHUNK_MAX: usize = 256;
/// The number of slots added when a chunk is full. Growing in small steps keeps unused capacity
/// low.
const GROWTH_STEP: usize = 16;

/// The full paths of a znode's children, in sorted order.
///
/// The set is stored as a list of sorted, reference-counted chunks. Snapshots share these chunks.
/// After a snapshot, a write copies only the chunk that it modifies. Writes therefore stay fast
/// even if the parent has a million children. The paths share their allocations with the keys of
/// the node map.
#[derive(Clone, Debug, Default)]
pub struct Children {
    chunks: Vec<Chunk>,
    len: usize,
}

#[derive(Clone, Debug)]
struct Chunk {
    /// A copy of the first path in the chunk. With this copy, a search can find the right chunk
    /// without reading the contents of the other chunks.
    first: ArcStr,
    paths: Arc<Vec<ArcStr>>,
}

impl Chunk {
    /// Creates a chunk from `paths`, which must not be empty.
    fn new(paths: Vec<ArcStr>) -> Chunk {
        Chunk { first: paths[0].clone(), paths: Arc::new(paths) }
    }
}

impl Children {
    /// Returns the number of children.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns `true` if there are no children.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the full paths in byte order. This is the same as the order of the children's names.
    pub fn paths(&self) -> impl Iterator<Item = &ArcStr> {
        self.chunks.iter().flat_map(|chunk| chunk.paths.iter())
    }

    /// Returns the paths that sort after `bound`, in ascending order.
    pub(crate) fn after<'a>(&'a self, bound: &'a str) -> impl Iterator<Item = &'a ArcStr> {
        let paths = self.chunks[self.chunk_of(bound)..].iter().flat_map(|chunk| chunk.paths.iter());
        paths.skip_while(move |path| path.as_str() <= bound)
    }

    /// Returns the paths that sort before `bound` in descending order, or all if it is `None`.
    pub(crate) fn before<'a>(&'a self, bound: Option<&'a str>) -> impl Iterator<Item = &'a ArcStr> {
        let count = bound.map_or(self.chunks.len(), |bound| self.chunk_of(bound) + 1);
        let chunks = self.chunks.iter().take(count).rev();
        let paths = chunks.flat_map(|chunk| chunk.paths.iter().rev());
        paths.skip_while(move |path| bound.is_some_and(|bound| path.as_str() >= bound))
    }

    /// Returns the paths in the chunk with this index, or `None` at the end of the set.
    pub(crate) fn chunk(&self, index: usize) -> Option<&[ArcStr]> {
        Some(&self.chunks.get(index)?.paths)
    }

    fn chunk_of(&self, path: &str) -> usize {
        self.chunks.partition_point(|chunk| *chunk.first <= *path).saturating_sub(1)
    }

    /// Inserts a path. Returns `false` if the path was already present.
    pub(crate) fn insert(&mut self, path: ArcStr) -> bool {
        let Err(path) = self.append(path) else { return true };
        let index = self.chunk_of(&path);
        let chunk = &mut self.chunks[index];
        let Err(at) = chunk.paths.binary_search(&path) else { return false };
        if at == 0 {
            chunk.first = path.clone();
        }
        let paths = Arc::make_mut(&mut chunk.paths);
        reserve_slot(paths);
        paths.insert(at, path);
        if paths.len() > CHUNK_MAX {
            let upper = paths.split_off(CHUNK_MAX / 2);
            paths.shrink_to_fit();
            self.chunks.insert(index + 1, Chunk::new(upper));
        }
        self.len += 1;
        true
    }

    /// Appends `path` if it sorts after all existing paths, which is the common case. Otherwise,
    /// returns `Err(path)`. If the last chunk is full, this method starts a new chunk and does not
    /// split the full one.
    pub(crate) fn append(&mut self, path: ArcStr) -> Result<(), ArcStr> {
        let last = self.chunks.last_mut();
        if last.as_ref().and_then(|chunk| chunk.paths.last()).is_some_and(|last| *last >= path) {
            return Err(path);
        }
        match last.filter(|chunk| chunk.paths.len() < CHUNK_MAX) {
            Some(chunk) => {
                let paths = Arc::make_mut(&mut chunk.paths);
                reserve_slot(paths);
                paths.push(path);
            }
            None => self.chunks.push(Chunk::new(vec![path])),
        }
        self.len += 1;
        Ok(())
    }

    /// Removes a path. Returns `false` if the path was not present.
    pub(crate) fn remove(&mut self, path: &str) -> bool {
        let Some(first) = self.chunks.first() else { return false };
        // Fast path for the first child. Draining a queue and closing a session both remove the
        // first child many times in a row.
        let index = if *first.first == *path { 0 } else { self.chunk_of(path) };
        let chunk = &mut self.chunks[index];
        let found = if *chunk.first == *path {
            Ok(0)
        } else {
            chunk.paths.binary_search_by(|existing| (**existing).cmp(path))
        };
        let Ok(at) = found else { return false };
        let paths = Arc::make_mut(&mut chunk.paths);
        paths.remove(at);
        match paths.first() {
            Some(first) if at == 0 => chunk.first = first.clone(),
            Some(_) => {}
            None => {
                self.chunks.remove(index);
            }
        }
        self.len -= 1;
        true
    }
}

fn reserve_slot(paths: &mut Vec<ArcStr>) {
    if paths.len() == paths.capacity() {
        paths.reserve_exact(GROWTH_STEP);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn behaves_as_an_ordered_set() {
        let mut children = Children::default();
        let mut model = BTreeSet::new();
        let mut seed = 7u64;
        for _ in 0..20_000 {
            seed = seed.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            let path = format!("/p/{}", (seed >> 33) % 3000);
            if seed & (1 << 20) == 0 {
                assert_eq!(children.insert(path.as_str().into()), model.insert(path));
            } else {
                assert_eq!(children.remove(&path), model.remove(&path));
            }
            assert_eq!(children.len(), model.len());
        }
        assert!(children.paths().map(|p| &**p).eq(model.iter().map(String::as_str)));
        for bound in ["", "/p/0", "/p/1500", "/p/15000", "/q"] {
            let all = || model.iter().map(String::as_str);
            assert!(children.after(bound).map(|p| &**p).eq(all().filter(|p| *p > bound)));
            let before = children.before(Some(bound)).map(|p| &**p);
            assert!(before.eq(all().rev().filter(|p| *p < bound)));
        }
        assert_eq!(children.before(None).count(), model.len());
    }

    #[test]
    fn a_clone_does_not_see_later_changes() {
        let mut children = Children::default();
        for i in 0..1000 {
            children.insert(format!("/{i:04}").as_str().into());
        }
        let before = children.clone();
        for i in 0..1000 {
            children.remove(&format!("/{i:04}"));
        }
        assert!(children.is_empty());
        assert_eq!(before.paths().count(), 1000);
    }
}
