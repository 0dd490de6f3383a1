//! `cargo x test examples`: runs each example in each language and checks its output.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::build::languages::{self, LANGUAGES};
use crate::build::{kotlin, node, release, workspace};
use crate::{files, step};

/// The option that chooses between the examples of the working tree and those of the last release.
#[derive(clap::Args)]
pub(crate) struct Origin {
    /// Run the last release's programs, unchanged, on the current build
    #[arg(long)]
    pub(crate) released: bool,
}

impl Origin {
    /// Returns the chosen `examples` directory.
    pub(crate) fn dir(&self) -> Result<PathBuf> {
        if self.released { release::examples() } else { Ok(workspace::root().join("examples")) }
    }
}

/// Run the programs in examples/ and compare their output with expected.txt
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only the examples whose name contains this text
    filter: Option<String>,
    /// Use only these languages
    #[arg(long, value_delimiter = ',')]
    languages: Vec<String>,
    #[command(flatten)]
    origin: Origin,
}

pub(crate) fn run(args: Args) -> Result<()> {
    let dir = args.origin.dir()?;
    let mut examples = names_in(&dir)?;
    examples.retain(|name| name.contains(args.filter.as_deref().unwrap_or_default()));
    let mut failures = Vec::new();
    for &language in LANGUAGES.iter().chain(&["cpp", "kotlin"]) {
        if !args.languages.is_empty() && !args.languages.iter().any(|name| name == language) {
            continue;
        }
        let tools = match language {
            "cpp" => &["c++"],
            "kotlin" => kotlin::TOOLS,
            "node" => node::TOOLS,
            "python" => &["python3"],
            _ => &[],
        };
        if step::skip_without(tools, format!("the {language} examples")) {
            continue;
        }
        eprintln!("running the {language} examples");
        for example in &examples {
            // Only some examples exist in C++.
            if language == "cpp" && languages::source_in(&dir, example, "cpp").is_err() {
                continue;
            }
            let expected = dir.join(example).join("expected.txt");
            let result = languages::example_in(&dir, language, example)
                .and_then(|program| step::expect_output(&mut program.to_command(), &expected));
            step::record_result(&format!("{example} in {language}"), result, &mut failures);
        }
    }
    step::fail_if_any(&failures)
}

/// Returns the sorted names of the examples, such as `01-hello`.
pub(crate) fn names() -> Result<Vec<String>> {
    names_in(&workspace::root().join("examples"))
}

fn names_in(examples: &Path) -> Result<Vec<String>> {
    let mut dirs = files::list(examples, "")?;
    dirs.retain(|dir| dir.join("expected.txt").is_file());
    Ok(dirs.iter().filter_map(|dir| Some(dir.file_name()?.to_str()?.to_owned())).collect())
}

/// Runs `command` and fails unless it prints the expected output of `example`.
pub(crate) fn check(command: &mut Command, example: &str) -> Result<()> {
    let dir = workspace::root().join("examples").join(example);
    step::expect_output(command, &dir.join("expected.txt"))
}
