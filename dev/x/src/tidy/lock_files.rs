//! Checks npm's lock files.
//!
//! An installation from git compiles the Node package with the versions in the root's lock file,
//! but the tests use those in `node`. No lock file may name a registry, because npm would then
//! download from that host instead of the user's registry.

use std::path::Path;

use anyhow::{Context, Result};
use fs_err as fs;
use serde_json::Value;

use crate::build::workspace;

const ROOT_MANIFEST: &str = "package.json";
const ROOT_LOCK: &str = "package-lock.json";
const TESTED_LOCK: &str = "node/package-lock.json";

/// The key of the project itself among the packages of a lock file.
const PROJECT: &str = "";

/// The fields of a manifest whose ranges npm compares with the lock file.
const RANGE_FIELDS: [&str; 3] = ["dependencies", "devDependencies", "peerDependencies"];

/// npm keeps the versions in the copy, and removes the packages that the root does not need.
const RECREATE: &str = "run `cp node/package-lock.json . && npm install --package-lock-only \
    --ignore-scripts --omit-lockfile-registry-resolved`";

pub(super) fn violations() -> Result<Vec<String>> {
    let root = read(ROOT_LOCK)?;
    let mut violations = untested_versions(&root, &read(TESTED_LOCK)?);
    violations.extend(outdated_ranges(&root, &read(ROOT_MANIFEST)?));
    violations.extend(checksum(&root));

    for file in workspace::files()?.iter().filter(|file| file.ends_with("package-lock.json")) {
        violations.extend(registry_address(file, &read(file)?));
    }
    Ok(violations)
}

fn read(file: impl AsRef<Path>) -> Result<Value> {
    let path = workspace::root().join(file);
    let json = serde_json::from_slice(&fs::read(&path)?);
    json.with_context(|| format!("{} is not valid JSON", path.display()))
}

/// Returns the path and the entry of each package that `lock` installs.
fn dependencies(lock: &Value) -> impl Iterator<Item = (&String, &Value)> {
    lock["packages"].as_object().into_iter().flatten().filter(|(path, _)| *path != PROJECT)
}

/// Reports each package of the `root` lock file that the `tested` one lacks in that version.
fn untested_versions(root: &Value, tested: &Value) -> Vec<String> {
    let mut violations = Vec::new();
    for (path, entry) in dependencies(root) {
        let (version, expected) = (&entry["version"], &tested["packages"][path]["version"]);
        if version != expected {
            violations.push(format!(
                "{ROOT_LOCK}: {path} has version {version}, but {expected} in {TESTED_LOCK}; \
                 {RECREATE}"
            ));
        }
    }
    violations
}

/// Reports the ranges that have changed in `manifest`, for which npm may choose another version.
fn outdated_ranges(root: &Value, manifest: &Value) -> Vec<String> {
    RANGE_FIELDS
        .into_iter()
        .filter(|field| root["packages"][PROJECT][field] != manifest[field])
        .map(|field| format!("{ROOT_LOCK}: the {field} differ from {ROOT_MANIFEST}; {RECREATE}"))
        .collect()
}

/// Reports the first checksum in the `root` lock file. It would break an installation from git
/// wherever the user's registry serves repacked packages, as the one in node/test/packages does.
fn checksum(root: &Value) -> Option<String> {
    let (path, _) = dependencies(root).find(|(_, entry)| entry.get("integrity").is_some())?;
    Some(format!("{ROOT_LOCK}: {path} has a checksum; delete every line with \"integrity\""))
}

/// Reports the first package of `lock` that has the address of a download.
fn registry_address(file: &Path, lock: &Value) -> Option<String> {
    let has_address =
        |entry: &Value| entry["resolved"].as_str().is_some_and(|it| it.contains("://"));
    let (path, entry) = dependencies(lock).find(|(_, entry)| has_address(entry))?;
    Some(format!(
        "{}: {path} is resolved to {}; in that directory, run `npm install --package-lock-only \
         --ignore-scripts --omit-lockfile-registry-resolved`",
        file.display(),
        entry["resolved"]
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lock(name: &str, entry: Value) -> Value {
        json!({ "packages": { format!("node_modules/{name}"): entry } })
    }

    #[test]
    fn root_may_lock_only_the_tested_versions() {
        let tested = json!({ "packages": {
            "node_modules/esbuild": { "version": "0.28.1" },
            "node_modules/typescript": { "version": "7.0.2" },
        } });
        let check =
            |name, version| untested_versions(&lock(name, json!({ "version": version })), &tested);

        assert!(check("typescript", "7.0.2").is_empty());
        assert!(check("typescript", "7.1.2")[0].contains(r#""7.1.2", but "7.0.2""#));
        assert!(check("tsx", "4.0.0")[0].contains("node_modules/tsx"));
    }

    #[test]
    fn changed_range_in_the_manifest_is_reported() {
        let manifest = |range| json!({ "devDependencies": { "typescript": range } });
        let root = json!({ "packages": { PROJECT: manifest("^7.0.2") } });

        assert!(outdated_ranges(&root, &manifest("^7.0.2")).is_empty());
        assert!(outdated_ranges(&root, &manifest("^7.1.0"))[0].contains("devDependencies"));
    }

    #[test]
    fn checksum_is_reported() {
        assert_eq!(checksum(&lock("typescript", json!({ "version": "7.0.2" }))), None);
        assert!(checksum(&lock("typescript", json!({ "integrity": "sha512-AAAA" }))).is_some());
    }

    #[test]
    fn address_of_a_registry_is_reported_but_not_a_local_path() {
        let check = |entry| registry_address(Path::new(ROOT_LOCK), &lock("typescript", entry));

        assert_eq!(check(json!({ "version": "7.0.2" })), None);
        assert_eq!(check(json!({ "resolved": "../typescript", "link": true })), None);
        let violation = check(json!({ "resolved": "https://example.com/typescript-7.0.2.tgz" }));
        assert!(violation.unwrap().contains("example.com"));
    }
}
