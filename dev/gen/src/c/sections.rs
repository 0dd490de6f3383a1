//! Divides the C header into numbered sections and builds its table of contents.
//!
//! Most sections contain the functions from one or two source files of the C crate.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use pinfold_glue::table::API;
use xtask::build::workspace;

use super::{recipes, rust, session};

/// A section of the C header.
struct Section {
    title: String,
    /// A string that identifies the first declaration of the section.
    marker: String,
    sources: Vec<PathBuf>,
}

impl Section {
    /// Creates a section of constants or types, which starts at the first line containing `marker`.
    fn declarations(title: &str, marker: &str) -> Section {
        Section { title: title.to_owned(), marker: marker.to_owned(), sources: Vec::new() }
    }

    /// Creates a section that contains the functions defined in `sources`.
    fn functions(title: &str, sources: Vec<PathBuf>) -> Section {
        let text = sources.first().map(|path| fs::read_to_string(workspace::root().join(path)));
        let text = text.and_then(Result::ok).unwrap_or_default();
        let first = text.split("extern \"C\" fn ").nth(1).and_then(|rest| rest.split('(').next());
        let Some(first) = first else { panic!("header section {title:?} has no function") };
        Section { title: title.to_owned(), marker: format!("{first}("), sources }
    }

    fn handwritten(title: &str, modules: &[&str]) -> Section {
        let path_of = |name: &&str| Path::new("bindings/c/src").join(name).with_extension("rs");
        Section::functions(title, modules.iter().map(path_of).collect())
    }
}

/// Returns all sections in header order.
fn sections() -> Vec<Section> {
    let first_enum = API.enums.first().map_or("", |entry| entry.doc);
    let mut all = vec![
        Section::declarations("Status codes.", "typedef int32_t pinfold_status_t"),
        Section::declarations("Enumerations.", first_enum),
        Section::declarations("Types: handles, callbacks, options, events.", "typedef struct"),
        Section::handwritten(
            "The library version, and details of the last error.",
            &["version", "failure"],
        ),
        Section::handwritten("The App: running and submitting jobs.", &["app", "attempt", "job"]),
        Section::handwritten(
            "The client: connecting, cancelling and closing.",
            &["dispatch", "client"],
        ),
        Section::handwritten(
            "Leading, owning items, and following a znode.",
            &["election", "partitioner", "state_watch"],
        ),
    ];
    let session = session::MODULES.iter();
    all.extend(
        session.map(|(name, title)| Section::functions(title, vec![rust::generated_path(name)])),
    );
    all.extend([
        Section::handwritten(
            "Multi: building atomic transactions and batched reads.",
            &["multi", "multi_read"],
        ),
        Section::handwritten("Replies: reading the results of operations.", &["reply", "result"]),
        Section::functions("Named accessors.", vec![rust::generated_path("accessors")]),
        Section::handwritten("The embedded server.", &["server"]),
        Section::functions("Fault injection for tests.", vec![rust::generated_path("controls")]),
        Section::handwritten("JSON functions for payloads and results.", &["json"]),
        Section::handwritten("Logging.", &["log"]),
        Section::functions("Task options.", vec![rust::generated_path("options")]),
    ]);
    let recipes = API.recipes.iter();
    all.extend(
        recipes.map(|recipe| Section::functions(recipe.doc, vec![recipes::module_of(recipe)])),
    );
    all
}

/// Returns the source files for cbindgen to parse, in header order.
pub(super) fn sources() -> Vec<PathBuf> {
    let types = PathBuf::from("bindings/c/src/kinds.rs");
    [types].into_iter().chain(sections().into_iter().flat_map(|section| section.sources)).collect()
}

/// Returns the table of contents, formatted as lines of a C comment.
pub(super) fn contents() -> String {
    let mut out = String::from(
        " * Contents. To jump to a section, search for its number including the brackets.\n *\n",
    );
    for (index, section) in sections().iter().enumerate() {
        let _ = writeln!(out, " * {:>4} {}", format!("[{}]", index + 1), section.title);
    }
    out + " *\n"
}

/// Inserts a banner with the number and title before each section of `header`.
pub(super) fn with_titles(header: &str) -> String {
    let mut lines: Vec<&str> = header.lines().collect();
    let rule = "=".repeat(95);
    let mut out = String::new();
    for (index, Section { title, marker, .. }) in sections().iter().enumerate() {
        let Some(found) = lines.iter().position(|line| line.contains(marker)) else {
            panic!("cannot find {marker:?}, which starts header section {title:?}");
        };
        let rest = lines.split_off(comment_start(&lines, found));
        for line in lines {
            out.extend([line, "\n"]);
        }
        let _ = writeln!(out, "/* {rule}\n * [{}] {title}\n * {rule} */\n", index + 1);
        lines = rest;
    }
    for line in lines {
        out.extend([line, "\n"]);
    }
    out
}

/// Returns the index of the first line of the comment above the declaration at `line`.
fn comment_start(lines: &[&str], line: usize) -> usize {
    let is_comment = |line: &&&str| line.starts_with("/**") || line.starts_with(" *");
    line - lines[..line].iter().rev().take_while(is_comment).count()
}
