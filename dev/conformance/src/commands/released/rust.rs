//! Checks that the Rust crates are compatible with the releases. The quick check compiles the
//! released examples. The full check uses the `public-api` crate to list and compare all public
//! items.

use super::{Comparison, files_below, read, words};
use anyhow::{Context, Result};
use cargo_metadata::Message;
use public_api::PublicItem;
use public_api::tokens::Token;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;
use xtask::build::{cache, workspace};
use xtask::step;

/// The crates that programs depend on.
const CRATES: &[&str] = &["pinfold_client", "pinfold_recipes", "pinfold_server"];

/// An internal crate. Only the items that `pinfold_client` re-exports from it are public.
const PROTO: &str = "pinfold_proto";

/// Substrings that identify the API items to ignore. These items are negative implementations of
/// auto traits, and implementations of unstable auto traits. A program on a stable toolchain cannot
/// depend on them.
const UNOBSERVABLE: &[&str] = &[" !", " Freeze for ", " UnsafeUnpin for "];

/// The other crates that the released examples use.
const EXAMPLE_DEPENDENCIES: &[&str] = &["bytes", "serde_json", "tokio"];

/// Type-checks the released examples against the libraries that the workspace has already built.
pub(super) fn prepare_examples() -> Result<Comparison> {
    // We run the same build twice. The second run compiles nothing, but its JSON output contains
    // the paths of the libraries.
    workspace::build()?;
    let mut build = workspace::development("build", &[]);
    let messages = step::output(build.arg("--message-format=json"))?;
    let mut libraries = Vec::new();
    for message in Message::parse_stream(messages.as_bytes()) {
        let Message::CompilerArtifact(artifact) = message? else { continue };
        let rlib = artifact.filenames.into_iter().find(|file| file.extension() == Some("rlib"));
        libraries.extend(rlib.map(|rlib| (artifact.target.name, artifact.features.len(), rlib)));
    }
    let mut arguments = vec![format!("-Ldependency={}/deps", workspace::debug_dir()?.display())];
    for name in CRATES.iter().chain(EXAMPLE_DEPENDENCIES) {
        // If a build script also uses a crate, cargo builds a second copy with fewer features. We
        // pick the copy with the most features.
        let library = libraries.iter().filter(|(other, ..)| other == name).max();
        let (.., rlib) = library.with_context(|| format!("the build did not produce {name}"))?;
        arguments.push(format!("--extern={name}={rlib}"));
    }
    Ok(Box::new(move |release| {
        let (output, mut errors) = (tempfile::tempdir()?, Vec::new());
        let mut examples = files_below(&release.path("examples"))?;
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
/// Additions pass, including new fields and variants.
pub(super) fn prepare_api() -> Result<Comparison> {
    let (sources, json) = (tempfile::tempdir()?, tempfile::tempdir()?);
    for file in workspace::files()? {
        let copy = sources.path().join(&file);
        fs::create_dir_all(copy.parent().unwrap_or(sources.path()))?;
        fs::copy(workspace::root().join(file), copy)?;
    }
    document(sources.path(), json.path())?;
    let current = public_items(json.path())?;
    let toolchain = step::output(Command::new("rustdoc").arg("--version"))?;
    Ok(Box::new(move |release| {
        let name = format!("rustdoc-{}", release.commit);
        let json =
            cache::get_or_create(&name, &toolchain, |json| document(&release.path(""), json))?;
        Ok(public_items(&json)?.difference(&current).cloned().collect())
    }))
}

/// Generates rustdoc JSON for the crates in `sources` and writes it to the directory `json`.
/// `sources` must be a temporary copy.
fn document(sources: &Path, json: &Path) -> Result<()> {
    // All releases use one target directory to share their compiled dependencies. Cargo detects
    // changed sources only by modification time, so we touch every file to force a rebuild.
    for file in files_below(sources)? {
        File::open(file)?.set_modified(SystemTime::now())?;
    }
    let target = workspace::target_dir()?.join("released");
    let mut cargo = workspace::cargo(&["doc", "--quiet", "--locked", "--no-deps", "--lib"]);
    for name in CRATES.iter().chain([&PROTO]) {
        cargo.args(["-p", &name.replace('_', "-")]);
    }
    // The releases have different development profiles and compiler flags. We use the same settings
    // for all of them, so that they can share compiled dependencies.
    cargo.arg("--release").env("RUSTFLAGS", "--cfg tokio_unstable");
    cargo.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0").env("CARGO_PROFILE_RELEASE_LTO", "false");
    cargo.env("CARGO_PROFILE_RELEASE_STRIP", "none");
    // JSON output is unstable, and `RUSTC_BOOTSTRAP` enables it on a stable toolchain.
    cargo.env("RUSTC_BOOTSTRAP", "1");
    cargo.env("RUSTDOCFLAGS", "-Zunstable-options --output-format=json --cap-lints=allow");
    step::run(cargo.current_dir(sources).arg("--target-dir").arg(&target))?;
    for name in CRATES.iter().chain([&PROTO]) {
        let file = format!("{name}.json");
        fs::write(json.join(&file), read(&target.join("doc").join(file))?)?;
    }
    Ok(())
}

/// Returns the signature of every public item described in the directory `json`.
fn public_items(json: &Path) -> Result<BTreeSet<String>> {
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
        items.extend(trait_requirements(&json.join(format!("{name}.json")))?);
    }
    // `public-api` lists an item from another crate only as a `pub use`, without its members.
    let is_reexported = |item: &String| {
        let subject = item.rsplit(" for ").next().unwrap_or(item);
        let name = words(subject).skip_while(|word| *word != PROTO).nth(1);
        name.is_some_and(|name| items.contains(&format!("pub use pinfold_client::{name}")))
    };
    let reexported: Vec<String> = list(PROTO)?.into_iter().filter(is_reexported).collect();
    items.extend(reexported);
    Ok(items)
}

/// Returns the required methods of each public trait.
///
/// Adding a required method breaks every implementation of the trait. We need this separate list
/// because `public-api` does not distinguish required methods from provided methods.
fn trait_requirements(json: &Path) -> Result<Vec<String>> {
    let index = &serde_json::from_str::<Value>(&read(json)?)?["index"];
    let describe = |item: &Value| {
        let members = item["inner"]["trait"]["items"].as_array()?.iter();
        let required = members
            .map(|id| &index[id.to_string()])
            .filter(|member| member["inner"]["function"]["has_body"] == false);
        let names: BTreeSet<&str> = required.filter_map(|method| method["name"].as_str()).collect();
        Some(format!("trait {} requires only {names:?}", item["name"].as_str()?))
    };
    let items = index.as_object().into_iter().flat_map(|index| index.values());
    Ok(items.filter(|item| item["crate_id"] == 0).filter_map(describe).collect())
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
