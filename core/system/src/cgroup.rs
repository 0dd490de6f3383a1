//! Finds the memory limit that Linux control groups, version 1 or 2, impose on this process.

use std::path::{Component, Path, PathBuf};

use crate::platform::{machine_memory, number, read_lossy};

/// Returns the lowest memory limit of this process's cgroup and its ancestors, in bytes. Returns
/// `None` if no limit is below the memory of the machine.
pub fn container_memory() -> Option<u64> {
    own_limit().map(|(limit, _)| limit)
}

/// Returns the memory that the processes under the limit of [`container_memory`] use, in bytes. The
/// file cache is not included, because the kernel reclaims it before it kills a process.
pub fn container_usage() -> Option<u64> {
    own_limit()?.1.usage()
}

/// The cgroup that has the limit of [`container_memory`].
#[derive(Debug)]
pub struct Container {
    limit: u64,
    group: Group,
}

impl Container {
    /// Finds the cgroup. Call this again to notice a changed limit.
    pub fn find() -> Option<Container> {
        own_limit().map(|(limit, group)| Container { limit, group })
    }

    /// Returns the limit in bytes, as of [`find`](Self::find).
    pub fn limit(&self) -> u64 {
        self.limit
    }

    /// Returns the bytes of shared memory and of files on tmpfs that count against the limit.
    /// Unlike other files, the kernel cannot reclaim them.
    pub fn shared_memory(&self) -> u64 {
        let key = match self.group.version {
            Version::V1 => "total_shmem ",
            Version::V2 => "shmem ",
        };
        self.group.stat(key).unwrap_or(0)
    }
}

fn own_limit() -> Option<(u64, Group)> {
    let groups = read_lossy("/proc/self/cgroup")?;
    let mounts = read_lossy("/proc/self/mountinfo")?;
    // Version 1 reports a huge number if there is no limit.
    lowest_limit(&groups, &mounts).filter(|(limit, _)| machine_memory().is_none_or(|m| *limit < m))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    V1,
    V2,
}

/// A cgroup that contains this process.
#[derive(Debug)]
struct Group {
    version: Version,
    directory: PathBuf,
}

impl Group {
    fn limit(&self) -> Option<u64> {
        let limits = match self.version {
            // The second value includes the ancestors that a container cannot see.
            Version::V1 => {
                [self.value("memory.limit_in_bytes"), self.stat("hierarchical_memory_limit ")]
            }
            // Above `memory.high`, the kernel slows a process down until it is useless.
            Version::V2 => [self.value("memory.max"), self.value("memory.high")],
        };
        limits.into_iter().flatten().min()
    }

    fn usage(&self) -> Option<u64> {
        let (total, cache) = match self.version {
            Version::V1 => {
                ("memory.usage_in_bytes", ["total_active_file ", "total_inactive_file "])
            }
            Version::V2 => ("memory.current", ["active_file ", "inactive_file "]),
        };
        let cache = cache.into_iter().filter_map(|key| self.stat(key)).sum();
        Some(self.value(total)?.saturating_sub(cache))
    }

    /// Returns the number in a file, or `None` if the file is missing or contains `max`.
    fn value(&self, file: &str) -> Option<u64> {
        read_lossy(self.directory.join(file))?.trim().parse().ok()
    }

    fn stat(&self, key: &str) -> Option<u64> {
        number(&read_lossy(self.directory.join("memory.stat"))?, key)
    }
}

/// Returns the lowest limit and the outermost cgroup that has it, given the contents of
/// `/proc/self/cgroup` and `/proc/self/mountinfo`.
fn lowest_limit(groups: &str, mounts: &str) -> Option<(u64, Group)> {
    let visible = mounts.lines().filter_map(Mount::parse).flat_map(|mount| mount.groups(groups));
    visible.filter_map(|group| Some((group.limit()?, group))).min_by_key(|(limit, _)| *limit)
}

/// A mounted hierarchy that can have the memory controller.
#[derive(Debug)]
struct Mount {
    version: Version,
    /// The cgroup that is mounted, which in a container need not be the root of the hierarchy.
    root: PathBuf,
    directory: PathBuf,
}

impl Mount {
    /// Parses a line of `/proc/self/mountinfo`. See proc_pid_mountinfo(5).
    fn parse(line: &str) -> Option<Mount> {
        let (mount, file_system) = line.split_once(" - ")?;
        let version = match file_system.split(' ').collect::<Vec<_>>()[..] {
            ["cgroup2", ..] => Version::V2,
            ["cgroup", _, options] if lists_memory(options) => Version::V1,
            _ => return None,
        };
        let unescape =
            |path: &str| PathBuf::from(path.replace(r"\040", " ").replace(r"\134", r"\"));
        let mut paths = mount.split(' ').skip(3).map(unescape);
        Some(Mount { version, root: paths.next()?, directory: paths.next()? })
    }

    /// Returns the cgroups from the mounted one down to this process's own. If the process is not
    /// below the mounted cgroup, only the mounted one is returned.
    fn groups(self, membership: &str) -> Vec<Group> {
        let Mount { version, root, mut directory } = self;
        let own = membership.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let is_match = match version {
                Version::V1 => lists_memory(controllers),
                Version::V2 => controllers.is_empty(),
            };
            Path::new(path).strip_prefix(&root).ok().filter(|_| is_match)
        });
        let names = own.into_iter().flat_map(Path::components);
        let mut groups = vec![Group { version, directory: directory.clone() }];
        for name in names.take_while(|name| matches!(name, Component::Normal(_))) {
            directory.push(name);
            groups.push(Group { version, directory: directory.clone() });
        }
        groups
    }
}

fn lists_memory(controllers: &str) -> bool {
    controllers.split(',').any(|name| name == "memory")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Mounts a hierarchy that consists of `files`, and returns the lowest limit and its usage.
    fn find(
        own: &str,
        root: &str,
        file_system: &str,
        files: &[(&str, &str)],
    ) -> Option<(u64, Option<u64>)> {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = dir.path().join("the mount").join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        let mounts = format!(
            "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
             36 20 0:32 {root} {}/the\\040mount rw shared:9 - {file_system}\n",
            dir.path().display()
        );
        lowest_limit(own, &mounts).map(|(limit, group)| (limit, group.usage()))
    }

    #[test]
    fn shared_memory_includes_that_of_descendant_cgroups() {
        let dir = tempfile::tempdir().unwrap();
        for (version, text) in
            [(Version::V1, "shmem 1\ntotal_shmem 7\n"), (Version::V2, "shmem_thp 1\nshmem 7\n")]
        {
            fs::write(dir.path().join("memory.stat"), text).unwrap();
            let group = Group { version, directory: dir.path().to_owned() };
            assert_eq!(Container { limit: 9, group }.shared_memory(), 7);
        }
    }

    #[test]
    fn version_2_uses_the_lowest_limit_of_all_ancestors() {
        let files = [
            ("a/memory.max", "500"),
            ("a/memory.current", "400"),
            ("a/memory.stat", "anon 1\ninactive_file 30\nactive_file 70"),
            ("a/b/memory.max", "900"),
            ("a/b/c/memory.max", "max"),
            ("a/sibling/memory.high", "7"),
            ("unlimited/memory.max", "max"),
        ];
        let find = |own| find(own, "/", "cgroup2 cgroup2 rw", &files);
        assert_eq!(find("1:cpu:/a/sibling\n0::/a/b/c\n"), Some((500, Some(300))));
        assert_eq!(find("0::/a/sibling\n"), Some((7, None)));
        assert_eq!(find("0::/unlimited\n"), None);
        assert_eq!(find("0::/../the mount/a\n"), None);
    }

    #[test]
    fn version_1_is_found_below_the_mounted_cgroup_of_a_container() {
        let files = [
            ("memory.limit_in_bytes", "9223372036854771712"),
            ("memory.stat", "hierarchical_memory_limit 800"),
            ("app/memory.limit_in_bytes", "600"),
            ("app/memory.usage_in_bytes", "50"),
            ("app/memory.stat", "inactive_file 1\ntotal_inactive_file 20"),
        ];
        let find = |own, options| find(own, r"/pod\134x2d1", options, &files);
        let own = "5:cpu:/\n4:blkio,memory:/pod\\x2d1/app\n";
        let memory = "cgroup cgroup rw,memory";
        assert_eq!(find(own, memory), Some((600, Some(30))));
        assert_eq!(find("4:memory:/elsewhere/app\n", memory), Some((800, None)));
        assert_eq!(find(own, "cgroup cgroup rw,cpu"), None);
    }
}
