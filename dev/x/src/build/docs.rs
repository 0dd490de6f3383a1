//! `cargo x build docs`: builds the documentation site and checks its links.
//!
//! MkDocs renders the pages and the Python reference. TypeDoc, Doxygen and rustdoc write the other
//! references to `api/` below the site. The tools' settings are in `dev/site`.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use fs_err as fs;

use crate::build::{cache, node, third_party, workspace};
use crate::files;
use crate::step::{self, Steps};

const MKDOCS: &str = include_str!("../../../site/requirements.txt");
const NPM_TOOLS: &str = include_str!("../../../site/package.json");
const LYCHEE: &str = include_str!("../../requirements/lychee.txt");
const DOXYGEN: &str = "doxygen=1.18.0";

/// The crates in the Rust reference, without the prefix `pinfold-`.
const CRATES: &[&str] =
    &["client", "proto", "recipes", "replication", "server", "state", "storage", "system"];

pub(crate) fn run() -> Result<()> {
    let site = workspace::target_dir()?.join("site");
    let scratch = tempfile::tempdir()?;
    let modules = third_party::node_modules("site", NPM_TOOLS)?;
    let mut steps = Steps::new(5);
    steps.next("building the pages and the Python reference with MkDocs");
    pages(&site, &modules)?;
    steps.next("building the Node reference with TypeDoc");
    node_reference(&site.join("api/node"), &modules, scratch.path())?;
    steps.next("building the C and C++ reference with Doxygen");
    c_reference(&site.join("api/c"), scratch.path())?;
    steps.next("building the Rust reference with rustdoc");
    rust_reference(&site.join("api/rust"))?;
    steps.next("checking the links");
    // rustdoc has checked its own links, and resolves some of its anchors in the browser.
    step::run(lychee()?.args(["--exclude-path", "api/rust", "--root-dir"]).args([&site, &site]))?;
    println!("the site is in {}", site.display());
    Ok(())
}

/// Checks that every relative link in a Markdown file leads to an existing file and anchor.
pub(crate) fn check_markdown_links() -> Result<()> {
    if step::skip_without(super::python::TOOLS, "the link checker") {
        return Ok(());
    }
    let mut pages = workspace::files()?;
    pages.retain(|file| file.extension().is_some_and(|extension| extension == "md"));
    step::run(lychee()?.args(pages))
}

/// Returns a command that checks links to files, and makes no network request.
fn lychee() -> Result<Command> {
    let mut lychee = tool(&cache::venv("lychee", LYCHEE)?.with_file_name("lychee"));
    lychee.args(["--offline", "--include-fragments", "--no-progress"]);
    Ok(lychee)
}

fn pages(site: &Path, modules: &Path) -> Result<()> {
    let mut mkdocs = tool(&cache::venv("mkdocs", MKDOCS)?.with_file_name("mkdocs"));
    mkdocs.args(["build", "--strict", "--config-file", "dev/site/mkdocs.yml", "--site-dir"]);
    step::run(mkdocs.arg(site))?;
    let mermaid = modules.join("@mermaid-js/tiny/dist/mermaid.tiny.js");
    files::copy(&mermaid, &site.join("assets/mermaid.js"))
}

fn node_reference(out: &Path, modules: &Path, scratch: &Path) -> Result<()> {
    node::dependencies()?;
    let front_page = scratch.join("node.md");
    fs::write(
        &front_page,
        most_used_names("node", |name| format!("{{@link index!{name} {name}}}"))?,
    )?;
    let mut typedoc = tool(&modules.join(".bin/typedoc"));
    typedoc.args(["--options", "dev/site/typedoc.json", "--readme"]).arg(front_page);
    step::run(typedoc.arg("--out").arg(out))
}

fn c_reference(out: &Path, scratch: &Path) -> Result<()> {
    let install = |dir: &Path| cache::conda_forge(dir, &[DOXYGEN]).map(drop);
    let entry = cache::get_or_create("doxygen", DOXYGEN, install)?;
    let front_page = scratch.join("c.md");
    fs::write(&front_page, most_used_names("c", |name| format!("{name}()"))?)?;
    let mut doxygen = tool(&entry.join("root/bin/doxygen"));
    step::run(doxygen.arg("dev/site/Doxyfile").env("FRONT_PAGE", front_page).env("OUT", out))
}

fn rust_reference(out: &Path) -> Result<()> {
    let mut rustdoc = workspace::cargo(&["doc", "--no-deps", "--lib", "--keep-going"]);
    rustdoc.args(CRATES.iter().map(|name| format!("--package=pinfold-{name}")));
    step::run(rustdoc.env("RUSTDOCFLAGS", "--deny warnings"))?;
    step::run(Command::new("cp").arg("-R").arg(workspace::target_dir()?.join("doc")).arg(out))
}

/// Returns the front page of a reference: the first table of the language's page, in which `link`
/// has converted each name of the first column.
fn most_used_names(language: &str, link: impl Fn(&str) -> String) -> Result<String> {
    let page = fs::read_to_string(workspace::root().join(format!("docs/languages/{language}.md")))?;
    let is_row = |line: &&str| line.starts_with('|');
    let mut text = "# The most used names\n\n".to_owned();
    for row in page.lines().skip_while(|line| !is_row(line)).take_while(is_row) {
        text += &match row.strip_prefix("| `").and_then(|row| row.split_once("` | ")) {
            Some((names, rest)) => {
                let links: Vec<String> = names.split("`, `").map(&link).collect();
                format!("| {} | {rest}\n", links.join(", "))
            }
            None => format!("{row}\n"),
        };
    }
    Ok(text)
}

fn tool(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(workspace::root());
    command
}
