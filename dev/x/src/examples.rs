//! `cargo x test examples`: runs each example in each language and checks its output.

use std::process::Command;

use anyhow::Result;

use crate::build::languages::{self, LANGUAGES};
use crate::build::{kotlin, node, workspace};
use crate::{files, step};

/// Run the programs in examples/ and compare their output with expected.txt
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only the examples whose name contains this text
    filter: Option<String>,
    /// Use only these languages
    #[arg(long, value_delimiter = ',')]
    languages: Vec<String>,
}

pub(crate) fn run(args: Args) -> Result<()> {
    let mut examples = names()?;
    examples.retain(|name| name.contains(args.filter.as_deref().unwrap_or_default()));
    let mut failures = Vec::new();
    for &language in LANGUAGES.iter().chain(&["kotlin"]) {
        if !args.languages.is_empty() && !args.languages.iter().any(|name| name == language) {
            continue;
        }
        let tools = match language {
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
            let program = match language {
                "kotlin" => kotlin::program(&languages::source(example, "kt")?),
                _ => languages::example(language, example),
            };
            let result = program.and_then(|program| check(&mut program.to_command(), example));
            step::record_result(&format!("{example} in {language}"), result, &mut failures);
        }
    }
    step::fail_if_any(&failures)
}

/// Returns the sorted names of the examples, such as `01-hello`.
pub(crate) fn names() -> Result<Vec<String>> {
    let mut dirs = files::list(&workspace::root().join("examples"), "")?;
    dirs.retain(|dir| dir.join("expected.txt").is_file());
    Ok(dirs.iter().filter_map(|dir| Some(dir.file_name()?.to_str()?.to_owned())).collect())
}

/// Runs `command` and fails unless it prints the expected output of `example`.
pub(crate) fn check(command: &mut Command, example: &str) -> Result<()> {
    let dir = workspace::root().join("examples").join(example);
    step::expect_output(command, &dir.join("expected.txt"))
}
