//! Selects the released test files that `cargo x test` does not already run.
//!
//! A file is *edited* if one of its released lines has since been changed or removed. If neither a
//! test file nor anything that it uses is edited, its current version has all the released tests.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use xtask::build::release::Release;
use xtask::build::workspace;
use xtask::{files, step};

use super::super::words;

/// The directories whose files the tests of any suite read or run.
const FIXTURES: [&str; 2] = ["examples", "dev/process"];

/// The released tests to run.
pub(in super::super) enum Selection {
    All,
    /// The tests that depend on one of these files, whose paths are relative to the repository.
    Edited(BTreeSet<PathBuf>),
}

/// The text of each file that a suite can use, by its path relative to the repository.
type Sources = BTreeMap<PathBuf, String>;

impl Selection {
    /// Compares the working tree with `release`.
    pub(in super::super) fn edited_since(release: &Release) -> Result<Selection> {
        let mut git = Command::new("git");
        git.current_dir(workspace::root()).args(["diff", "--numstat", "--no-renames", "-z"]);
        let changes = step::output(git.args([&release.commit, "--"]))?;
        Ok(Selection::Edited(edited_files(&changes)))
    }

    /// Returns the selected files among `tests`, which are in the release's directory `suite`.
    pub(super) fn apply(
        &self,
        release: &Release,
        suite: &str,
        mut tests: Vec<PathBuf>,
    ) -> Result<Vec<PathBuf>> {
        let Selection::Edited(edited) = self else { return Ok(tests) };
        let root = release.path("");
        let suite = Path::new(suite);

        let mut sources = Sources::new();
        for directory in FIXTURES.map(Path::new).into_iter().chain([suite]) {
            for file in files::below(&root.join(directory))? {
                // Another suite may have linked a package into the examples.
                if file.is_file() && !file.iter().any(|name| name == "node_modules") {
                    let text = String::from_utf8_lossy(&fs::read(&file)?).into_owned();
                    sources.insert(file.strip_prefix(&root)?.to_owned(), text);
                }
            }
        }

        let affected = affected_files(&sources, suite, edited);
        tests.retain(|test| test.strip_prefix(&root).is_ok_and(|test| affected.contains(test)));
        Ok(tests)
    }
}

/// Returns the files that have lost a line, given the output of `git diff --numstat -z`.
fn edited_files(changes: &str) -> BTreeSet<PathBuf> {
    let edited = |change: &str| match Vec::from_iter(change.splitn(3, '\t'))[..] {
        // Git prints `-` for a binary file.
        [_, removed, path] if removed != "0" => Some(PathBuf::from(path)),
        _ => None,
    };
    changes.split('\0').filter_map(edited).collect()
}

/// Returns the edited files of `sources`, and those that use one of them directly or indirectly.
///
/// Markdown files are left out. No test runs one, but examples/README.md names every example, and
/// would count as a part of each.
fn affected_files(
    sources: &Sources,
    suite: &Path,
    edited: &BTreeSet<PathBuf>,
) -> BTreeSet<PathBuf> {
    let mut pending = Vec::from_iter(sources.keys().filter(|file| edited.contains(*file)));
    let mut affected = BTreeSet::new();
    while let Some(used) = pending.pop() {
        let is_markdown = used.extension().is_some_and(|extension| extension == "md");
        if !is_markdown && affected.insert(used.clone()) {
            let users = sources.iter().filter(|(user, text)| uses(suite, user, text, used));
            pending.extend(users.map(|(user, _)| user));
        }
    }
    affected
}

/// Returns `true` if the file `user`, which contains `text`, may depend on the file `used`.
///
/// The comparison is by name, so it errs on the side of running a test.
fn uses(suite: &Path, user: &Path, text: &str, used: &Path) -> bool {
    let name = used.file_name().unwrap_or_default().to_string_lossy();
    let directory = used.parent().unwrap_or(used);
    if !used.starts_with(suite) {
        // A test can name only the directory of an example, whose programs use each other.
        return user.starts_with(directory) || text.contains(&*directory.to_string_lossy());
    }

    // pytest loads each conftest.py above a test, and a Rust module can use its ancestors.
    let scope = match &*name {
        "conftest.py" | "main.rs" => directory.to_owned(),
        _ => used.with_extension(""),
    };
    if user.starts_with(scope) || text.contains(&*name) {
        return true;
    }

    // Python and Rust name a module without its extension. Declaring a Rust module is not a use.
    let Some(module) = name.strip_suffix(".py").or(name.strip_suffix(".rs")) else { return false };
    let is_declaration = |line: &str| line.ends_with(&format!("mod {module};"));
    text.lines().any(|line| !is_declaration(line) && words(line).any(|word| word == module))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn affected_by(edited: &str) -> Vec<String> {
        let sources = [
            ("examples/README.md", "Run examples/web/app.py."),
            ("examples/web/README.md", ""),
            ("examples/web/app.py", ""),
            ("examples/web/tasks.py", ""),
            ("tests/cli/commands.rs", "mod get;\nmod set;"),
            ("tests/cli/commands/get.rs", ""),
            ("tests/cli/commands/set.rs", "use super::*;"),
            ("tests/lock.test.mjs", "import './fixtures.mjs';"),
            ("tests/fixtures.mjs", ""),
            ("tests/test_web.py", "ROOT / 'examples/web'"),
            ("tests/work/conftest.py", ""),
            ("tests/work/hazards.py", ""),
            ("tests/work/supervised.py", "copy('hazards.py')"),
            ("tests/work/test_stop.py", "from supervised import supervise"),
        ];
        let sources = sources.map(|(path, text)| (PathBuf::from(path), text.to_owned())).into();
        let affected = affected_files(&sources, Path::new("tests"), &[edited.into()].into());
        let name = |file: &PathBuf| file.file_name().unwrap().to_string_lossy().into_owned();
        affected.iter().map(name).collect()
    }

    #[test]
    fn added_lines_do_not_count_as_an_edit() {
        let changes = ["7\t0\tgrown.py", "1\t1\tchanged.py", "0\t9\tremoved file.py", "-\t-\ta.xz"];
        let expected = ["a.xz", "changed.py", "removed file.py"].map(PathBuf::from);
        assert_eq!(edited_files(&(changes.join("\0") + "\0")), expected.into());
    }

    #[test]
    fn edited_test_selects_only_itself() {
        assert_eq!(affected_by("tests/work/test_stop.py"), ["test_stop.py"]);
        assert_eq!(affected_by("tests/cli/commands/get.rs"), ["get.rs"]);
        assert!(affected_by("src/client.py").is_empty());
    }

    #[test]
    fn edited_fixture_selects_its_direct_and_indirect_users() {
        let expected = ["hazards.py", "supervised.py", "test_stop.py"];
        assert_eq!(affected_by("tests/work/hazards.py"), expected);
        assert_eq!(affected_by("tests/fixtures.mjs"), ["fixtures.mjs", "lock.test.mjs"]);
        assert_eq!(affected_by("examples/web/tasks.py"), ["app.py", "tasks.py", "test_web.py"]);
    }

    #[test]
    fn edited_markdown_selects_nothing() {
        assert!(affected_by("examples/README.md").is_empty());
        assert!(affected_by("examples/web/README.md").is_empty());
    }

    #[test]
    fn edited_parent_selects_the_files_below_it() {
        let expected = ["conftest.py", "hazards.py", "supervised.py", "test_stop.py"];
        assert_eq!(affected_by("tests/work/conftest.py"), expected);
        assert_eq!(affected_by("tests/cli/commands.rs"), ["get.rs", "set.rs", "commands.rs"]);
    }
}
