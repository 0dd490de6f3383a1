//! `cargo x build`: prepares Python, Node and C for the programs of the README and the tutorials.
//!
//! It uses the development build in place, so it compiles nothing after `cargo x demo`.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use fs_err as fs;

use crate::build::{node, python, workspace};
use crate::step;

const PYTHON_STEPS: &str = "\
Start a worker with a temporary server and its console, and run a job in a second terminal:
    pinfold work shop:app --dev
    python shop.py
Take part in an election:
    python lead.py";

const SERVER_STEPS: &str = "\
Start a server:
    pinfold serve";

const NODE_STEPS: &str = "\
Watch an election from Node:
    node watch.mjs";

const C_STEPS: &str = "\
Take part in an election from C:
    cc elect.c -lpinfold -o elect && ./elect";

/// The variable with the directories in which programs look for shared libraries.
const LOADER_PATH: &str =
    if cfg!(target_os = "macos") { "DYLD_LIBRARY_PATH" } else { "LD_LIBRARY_PATH" };

/// Builds the packages, writes the shell script `target/activate`, and prints the next commands.
/// A language whose tools are missing is skipped.
pub(crate) fn run() -> Result<()> {
    step::run(Command::new(std::env::current_exe()?).args(["build", "capi"]))?;
    let built = workspace::debug_dir()?;
    let mut script = "# Makes this shell use the development build of Pinfold.\n".to_owned();
    script += &prepend("CPATH", &built.join("capi/include"))?;
    script += &prepend("LIBRARY_PATH", &built.join("capi/lib"))?;
    script += &prepend(LOADER_PATH, &built.join("capi/lib"))?;

    let mut next_steps = Vec::new();
    if step::skip_without(&["python3"], "the Python package") {
        script += &prepend("PATH", &built)?;
        next_steps.push(SERVER_STEPS);
    } else {
        let interpreter = python::interpreter()?;
        let environment = interpreter.ancestors().nth(2).expect("the interpreter is in bin/");
        // The environment also has the `pinfold` program, which prefers VIRTUAL_ENV to the PATH.
        script += &prepend("PATH", &environment.join("bin"))?;
        script += &format!("export VIRTUAL_ENV={}\n", quote(environment)?);
        next_steps.push(PYTHON_STEPS);
    }
    if !step::skip_without(node::TOOLS, "the Node package") {
        node::prepare()?;
        next_steps.push(NODE_STEPS);
    }
    next_steps.push(C_STEPS);

    let activate = workspace::target_dir()?.join("activate");
    fs::write(&activate, script)?;
    let examples = workspace::root().join("examples/guides/front");
    println!("\nRun this in each terminal:");
    println!("    . {} && cd {}", quote(&activate)?, quote(&examples)?);
    println!("{}", next_steps.join("\n"));
    Ok(())
}

/// Returns a shell command that adds `dir` to the front of a search path. It adds no empty entry,
/// which would stand for the current directory.
fn prepend(variable: &str, dir: &Path) -> Result<String> {
    Ok(format!("export {variable}={}\"${{{variable}:+:${variable}}}\"\n", quote(dir)?))
}

fn quote(path: &Path) -> Result<String> {
    let text = path.to_str().with_context(|| format!("{} is not valid UTF-8", path.display()))?;
    Ok(shlex::try_quote(text)?.into_owned())
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::process::Command;

    use super::prepend;
    use crate::step;

    #[test]
    fn search_path_keeps_special_characters_and_gets_no_empty_entry() {
        let first = prepend("DIRS", Path::new("/it's $HOME")).unwrap();
        let second = prepend("DIRS", Path::new("/b")).unwrap();
        let script = format!("unset DIRS\n{first}{second}printenv DIRS");
        let printed = step::output(Command::new("sh").args(["-uc", &script])).unwrap();
        assert_eq!(printed, "/b:/it's $HOME\n");
    }
}
