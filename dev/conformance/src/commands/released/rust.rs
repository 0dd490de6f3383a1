//! Checks that the Rust crates are compatible with the releases. The quick check compiles the
//! released examples. The full check uses the `public-api` crate to list and compare all public
//! items.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use cargo_metadata::Message;
use public_api::PublicItem;
use public_api::tokens::Token;
use serde_json::Value;
use xtask::build::release::{RELEASES, run_cargo};
use xtask::build::{cache, workspace};
use xtask::files;
use xtask::step;

use super::{Comparison, read, words};

/// The crates that programs depend on.
const CRATES: &[&str] = &["pinfold_client", "pinfold_recipes", "pinfold_server"];

/// An internal crate. Only the items that `pinfold_client` re-exports from it are public.
const PROTO: &str = "pinfold_proto";

/// Substrings that identify the API items to ignore. These items are negative implementations of
/// auto traits, and implementations of unstable auto traits. A program on a stable toolchain cannot
/// depend on them.
const UNOBSERVABLE: &[&str] = &[" !", " Freeze for ", " UnsafeUnpin for "];

/// The stable auto traits. rustdoc does not list their implementations for a hidden type.
const AUTO_TRAITS: [&str; 5] = ["RefUnwindSafe", "Send", "Sync", "Unpin", "UnwindSafe"];

/// The text between the name of an item and its [`closed_set`].
const HAS_ONLY: &str = "has only the";

/// The other crates that the released examples use.
const EXAMPLE_DEPENDENCIES: &[&str] =
    &["anyhow", "bytes", "serde_json", "tokio", "tracing", "tracing_subscriber"];

/// Builds the product and the test kit, and returns the arguments with which rustc finds `crates`.
pub(super) fn extern_arguments(crates: &[&str]) -> Result<Vec<String>> {
    // We run the same build twice. The second run compiles nothing, but its JSON output contains
    // the paths of the libraries.
    let mut build = workspace::development("build", &["pinfold", "pinfold-testkit"]);
    step::run(build.arg("--lib"))?;
    let messages = step::output(build.arg("--message-format=json"))?;
    let (mut libraries, mut search_paths) = (Vec::new(), BTreeSet::new());
    for message in Message::parse_stream(messages.as_bytes()) {
        let Message::CompilerArtifact(artifact) = message? else { continue };
        // The layout of the target directory depends on the version of cargo.
        let directories = artifact.filenames.iter().filter_map(|file| file.parent());
        search_paths.extend(directories.map(|directory| format!("-Ldependency={directory}")));
        let rlib = artifact.filenames.into_iter().find(|file| file.extension() == Some("rlib"));
        libraries.extend(rlib.map(|rlib| (artifact.target.name, artifact.features.len(), rlib)));
    }
    let mut arguments = Vec::from_iter(search_paths);
    for name in crates {
        // If a build script also uses a crate, cargo builds a second copy with fewer features. We
        // pick the copy with the most features.
        let library = libraries.iter().filter(|(other, ..)| other == name).max();
        let (.., rlib) = library.with_context(|| format!("the build did not produce {name}"))?;
        arguments.push(format!("--extern={name}={rlib}"));
    }
    Ok(arguments)
}

/// Type-checks the released examples against the current libraries.
pub(super) fn prepare_examples() -> Result<Comparison> {
    let arguments = extern_arguments(&[CRATES, EXAMPLE_DEPENDENCIES].concat())?;
    Ok(Box::new(move |release| {
        let (output, mut errors) = (tempfile::tempdir()?, Vec::new());
        let mut examples = files::below(&release.path("examples"))?;
        examples.retain(|file| file.extension().is_some_and(|extension| extension == "rs"));
        for example in examples {
            let mut rustc = Command::new("rustc");
            rustc.args(["--edition=2024", "--emit=metadata", "--cap-lints=allow", "--out-dir"]);
            let result = step::output(rustc.arg(output.path()).args(&arguments).arg(example));
            errors.extend(result.err().map(|error| format!("{error:#}")));
        }
        Ok(errors)
    }))
}

/// Reports every public item of a release that is missing or has a different signature.
///
/// Additions pass, unless they break programs as [`closed_set`] describes. An item that a release
/// documented may become hidden.
pub(super) fn prepare_api() -> Result<Comparison> {
    let (sources, json) = (tempfile::tempdir()?, tempfile::tempdir()?);
    for file in workspace::files()? {
        let copy = sources.path().join(&file);
        fs::create_dir_all(copy.parent().unwrap_or(sources.path()))?;
        fs::copy(workspace::root().join(file), copy)?;
    }
    // A broken link would fail `cargo x build docs`, which the tests do not run.
    let flags = "--document-hidden-items --deny rustdoc::broken_intra_doc_links";
    document(sources.path(), json.path(), flags)?;
    let aliases = aliases(json.path())?;
    let current = public_items(json.path(), &aliases)?;
    let toolchain = step::output(Command::new("rustdoc").arg("--version"))?;
    Ok(Box::new(move |release| {
        let name = format!("rustdoc-{}", release.commit);
        let create = |json: &Path| document(&release.path(""), json, "--cap-lints=allow");
        let json = cache::get_or_create(&name, &toolchain, create)?;
        let mut released = public_items(&json, &aliases)?;
        // A member that a later release has added cannot be removed again.
        let is_newest = RELEASES.last() == Some(&release.commit.as_str());
        released.retain(|item| is_newest || !item.contains(HAS_ONLY));
        let missing = released.difference(&current);
        Ok(missing.filter(|item| !is_auto_trait_of_hidden_type(item, &current)).cloned().collect())
    }))
}

/// Returns `true` if `item` implements an auto trait for a type that has none in `current`.
fn is_auto_trait_of_hidden_type(item: &str, current: &BTreeSet<String>) -> bool {
    let Some((_, subject)) = item.split_once(" for ") else { return false };
    let implementations = AUTO_TRAITS.map(|name| format!("impl {name} for {subject}"));
    implementations.iter().any(|implementation| implementation == item)
        && !implementations.iter().any(|implementation| current.contains(implementation))
}

/// Generates rustdoc JSON for the crates in `sources` and writes it to the directory `json`.
/// `sources` must be a temporary copy.
fn document(sources: &Path, json: &Path, flags: &str) -> Result<()> {
    let mut cargo = workspace::cargo(&["doc", "--no-deps", "--lib"]);
    for name in CRATES.iter().chain([&PROTO]) {
        cargo.args(["-p", &name.replace('_', "-")]);
    }
    let flags = format!("-Zunstable-options --output-format=json {flags}");
    let target = run_cargo(sources, cargo.env("RUSTDOCFLAGS", flags))?;
    for name in CRATES.iter().chain([&PROTO]) {
        let file = format!("{name}.json");
        fs::write(json.join(&file), read(&target.join("doc").join(file))?)?;
    }
    Ok(())
}

/// Returns the signature of every public item described in the directory `json`.
fn public_items(json: &Path, aliases: &Aliases) -> Result<BTreeSet<String>> {
    let list = |name: &str| -> Result<Vec<String>> {
        let builder = public_api::Builder::from_rustdoc_json(json.join(format!("{name}.json")));
        let api = builder.omit_blanket_impls(true).build();
        let api = api.context("public-api cannot read this toolchain's rustdoc JSON; update it")?;
        let signatures = api.items().map(|item| signature(item, name));
        Ok(signatures.filter(|item| !UNOBSERVABLE.iter().any(|it| item.contains(it))).collect())
    };
    let mut items = BTreeSet::new();
    for name in CRATES {
        items.extend(list(name)?);
        items.extend(closed_sets(&index(json, name)?, name));
    }
    // `public-api` lists an item from another crate only as a `pub use`, without its members.
    let is_reexported = |item: &String| {
        let subject = item.rsplit(" for ").next().unwrap_or(item);
        let name = words(subject).skip_while(|word| *word != PROTO).nth(1);
        name.is_some_and(|name| items.contains(&format!("pub use pinfold_client::{name}")))
    };
    let proto = list(PROTO)?.into_iter().chain(closed_sets(&index(json, PROTO)?, PROTO));
    let reexported: Vec<String> = proto.filter(is_reexported).collect();
    Ok(items.iter().chain(&reexported).map(|item| without_aliases(item, aliases)).collect())
}

/// Returns the items of the crate `name` by their ID.
fn index(json: &Path, name: &str) -> Result<Value> {
    let text = read(&json.join(format!("{name}.json")))?;
    Ok(serde_json::from_str::<Value>(&text)?["index"].take())
}

fn own_items(index: &Value) -> impl Iterator<Item = &Value> {
    let items = index.as_object().into_iter().flat_map(|index| index.values());
    items.filter(|item| item["crate_id"] == 0)
}

/// Maps `Old` to `New` for each `pub use New as Old`, which keeps the name of a renamed type.
type Aliases = BTreeMap<String, String>;

fn aliases(json: &Path) -> Result<Aliases> {
    let mut aliases = Aliases::new();
    for name in CRATES {
        let index = index(json, name)?;
        aliases.extend(own_items(&index).filter_map(|item| {
            let export = &item["inner"]["use"];
            let target = index[export["id"].to_string()]["name"].as_str()?;
            let alias = export["name"].as_str().filter(|alias| *alias != target)?;
            Some((alias.to_owned(), target.to_owned()))
        }));
    }
    Ok(aliases)
}

fn without_aliases(item: &str, aliases: &Aliases) -> String {
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
    let rename = |piece: &str| {
        let (word, rest) = piece.split_at(piece.trim_end_matches(is_separator).len());
        format!("{}{rest}", aliases.get(word).map_or(word, String::as_str))
    };
    item.split_inclusive(is_separator).map(rename).collect()
}

/// Returns the [`closed_set`] of every item of the crate `home` that has one.
fn closed_sets(index: &Value, home: &str) -> Vec<String> {
    let describe = |item: &Value| {
        let (kind, members) = closed_set(index, item)?;
        Some(format!("{home}::{} {HAS_ONLY} {kind} {members:?}", item["name"].as_str()?))
    };
    own_items(index)
        .filter(|item| item["inner"]["variant"].is_null())
        .filter_map(describe)
        .collect()
}

/// Returns the members that a program must list in full, so that adding one breaks the program.
///
/// These are the required methods of a trait, the fields of a struct without private fields, and
/// the variants of an enum with their fields. `#[non_exhaustive]` lifts the restriction.
fn closed_set(index: &Value, item: &Value) -> Option<(&'static str, BTreeSet<String>)> {
    let inner = item["inner"].as_object()?.values().next()?;
    // Only a variant can have the kind `struct`, and only a struct has the object `plain`.
    let named = inner["kind"].get("struct").or_else(|| inner["kind"].get("plain"));
    let (kind, ids) = match named {
        Some(named) if named["has_stripped_fields"] == true => return None,
        Some(named) => ("fields", &named["fields"]),
        None if item["inner"]["trait"].is_object() => ("required methods", &inner["items"]),
        None if item["inner"]["enum"].is_object() => ("variants", &inner["variants"]),
        None => ("fields", &inner["kind"]["tuple"]),
    };
    let ids = ids.as_array()?;
    // A private field of a tuple has no ID.
    if item["attrs"].as_array()?.contains(&"non_exhaustive".into()) || ids.contains(&Value::Null) {
        return None;
    }
    let describe = |member: &Value| {
        let fields = closed_set(index, member).map(|(_, fields)| Vec::from_iter(fields).join(" "));
        let fields = fields.map(|fields| format!("({fields})")).unwrap_or_default();
        Some(format!("{}{fields}", member["name"].as_str()?))
    };
    let members = ids.iter().map(|id| &index[id.to_string()]);
    let is_required = |member: &&Value| member["inner"]["function"]["has_body"] != true;
    Some((kind, members.filter(is_required).filter_map(describe).collect()))
}

/// Formats the signature of an item from the crate `home`.
///
/// Types from other crates appear without their module paths. Those paths contain private modules,
/// and renaming a private module does not break programs.
fn signature(item: &PublicItem, home: &str) -> String {
    let (mut text, mut tokens) = (String::new(), item.tokens().peekable());
    let mut is_in_home_path = false;
    while let Some(token) = tokens.next() {
        let is_module = matches!(token, Token::Identifier(_))
            && tokens.peek().is_some_and(|next| next.text() == "::");
        if is_module && !is_in_home_path && token.text() != home {
            tokens.next();
            continue;
        }
        is_in_home_path = is_module || token.text() == "::";
        text += token.text();
    }
    // We treat a tuple struct with a private field like any other opaque struct, because programs
    // cannot tell the difference.
    text.trim_end_matches("(_)").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what the check reports when a crate changes from `released` to `current`.
    fn reported(released: &str, current: &str) -> Vec<String> {
        let [released, current] = [released, current].map(|source| {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join("a.rs"), source).unwrap();
            let mut rustdoc = Command::new("rustdoc");
            rustdoc.current_dir(dir.path()).env("RUSTC_BOOTSTRAP", "1");
            rustdoc.args(["-Zunstable-options", "--output-format=json", "-o", ".", "a.rs"]);
            step::output(&mut rustdoc).unwrap();
            BTreeSet::from_iter(closed_sets(&index(dir.path(), "a").unwrap(), "a"))
        });
        released.difference(&current).cloned().collect()
    }

    #[test]
    fn addition_is_reported_only_if_the_type_is_frozen() {
        let released = "
            pub struct Frozen { pub a: u8, /* pub b: u8 */ }
            pub struct Sealed { pub a: u8, /* b: u8 */ }
            pub struct Tuple(pub u8, /* pub u8 */);
            pub enum Choice { A, /* B */ }
            pub enum Event { A { a: u8, /* b: u8 */ } }
            pub trait Required { /* fn a(); */ }

            pub struct Opaque { a: u8, /* pub b: u8 */ }
            pub struct OpaqueTuple(u8, /* pub u8 */);
            #[non_exhaustive] pub struct Open { pub a: u8, /* pub b: u8 */ }
            #[non_exhaustive] pub enum OpenChoice { A, /* B */ }
            pub trait Provided { /* fn a() {} */ }";
        let expected = [
            r#"a::Choice has only the variants {"A"}"#,
            r#"a::Event has only the variants {"A(a)"}"#,
            r#"a::Frozen has only the fields {"a"}"#,
            r#"a::Required has only the required methods {}"#,
            r#"a::Sealed has only the fields {"a"}"#,
            r#"a::Tuple has only the fields {"0"}"#,
        ];
        assert_eq!(reported(released, &released.replace("/*", "").replace("*/", "")), expected);
    }

    #[test]
    fn alias_is_replaced_only_as_a_whole_word() {
        let aliases = Aliases::from([("Old".to_owned(), "New".to_owned())]);
        assert_eq!(without_aliases("fn Old::f(Older) -> Old", &aliases), "fn New::f(Older) -> New");
    }
}
