//! Checks the names of files, the top-level entries, and the number of files in each directory.

use super::sources::SOURCE_EXTENSIONS;
use crate::build::workspace;
use anyhow::Result;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The entries that are allowed in the repository's root. Dotfiles are always allowed.
const TOP_LEVEL: &[&str] = &[
    "CONTRIBUTING.md",
    "Cargo.toml",
    "Cargo.lock",
    "LICENSE",
    "README.md",
    "SECURITY.md",
    // npm needs a manifest at the root to install a package from a git URL.
    "package.json",
    "docs",
    "core",
    "server",
    "bindings",
    "python",
    "node",
    "kotlin",
    "include",
    "examples",
    "dev",
];

/// File stems that are too generic to describe a file's contents.
const BANNED_NAMES: &[&str] =
    &["util", "utils", "helper", "helpers", "common", "misc", "manager", "impl", "impls"];

/// Maximum number of source files in one directory.
const MAX_FILES: usize = 20;
/// Maximum number of source files in a `test` or `tests` directory. The limit is higher because
/// test runners expect all test programs in one directory.
const MAX_TEST_FILES: usize = 30;

pub(super) fn violations() -> Result<Vec<String>> {
    let files = workspace::files()?;
    let mut violations: Vec<String> = files.iter().filter_map(|file| check_name(file)).collect();
    violations.extend(check_file_counts(&files));
    Ok(violations)
}

fn check_name(file: &Path) -> Option<String> {
    let path = file.display();
    let top = file.iter().next().unwrap_or_default().to_string_lossy();
    if !top.starts_with('.') && !TOP_LEVEL.contains(&&*top) {
        return Some(format!("{path}: {top} is not an allowed top-level entry"));
    }
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let is_banned = BANNED_NAMES.contains(&&*stem);
    is_banned.then(|| format!("{path}: the name is too generic; name the file after its subject"))
}

/// Reports each directory that contains too many source files.
fn check_file_counts(files: &[PathBuf]) -> Vec<String> {
    let mut counts: BTreeMap<&Path, usize> = BTreeMap::new();
    for file in files {
        let extension = file.extension().unwrap_or_default().to_string_lossy();
        if let Some(dir) = file.parent().filter(|_| SOURCE_EXTENSIONS.contains(&&*extension)) {
            *counts.entry(dir).or_default() += 1;
        }
    }
    let violation = |(dir, count): (&Path, usize)| {
        let is_test_dir = ["test", "tests"].iter().any(|name| dir.ends_with(name));
        let limit = if is_test_dir { MAX_TEST_FILES } else { MAX_FILES };
        let path = dir.display();
        (count > limit).then(|| format!("{path}: {count} source files, the limit is {limit}"))
    };
    counts.into_iter().filter_map(violation).collect()
}

#[cfg(test)]
mod tests {
    use super::{check_file_counts, check_name};
    use std::path::{Path, PathBuf};

    #[test]
    fn rejects_unknown_top_level_entries_and_generic_names() {
        assert_eq!(check_name(Path::new("core/proto/src/frame.rs")), None);
        assert_eq!(check_name(Path::new(".rustfmt.toml")), None);
        assert!(check_name(Path::new("scripts/build.sh")).is_some());
        assert!(check_name(Path::new("core/proto/src/utils.rs")).is_some());
    }

    #[test]
    fn limits_the_source_files_per_directory() {
        let files = |dir: &str, count: usize| -> Vec<PathBuf> {
            (0..count).map(|number| format!("{dir}/{number}.rs").into()).collect()
        };
        assert!(check_file_counts(&files("src", 20)).is_empty());
        assert_eq!(check_file_counts(&files("src", 21)), ["src: 21 source files, the limit is 20"]);
        assert!(check_file_counts(&files("src/tests", 21)).is_empty());
        assert!(check_file_counts(&files("cases", 0)).is_empty());
    }
}
