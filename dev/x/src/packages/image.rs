//! Tests the commands of the container image without a container engine.

use std::process::Command;

use anyhow::{Context, Result};
use fs_err as fs;
use pinfold_process::ServerProcess;

use super::{Job, Unavailable, program};
use crate::build::workspace;
use crate::{files, step};

/// Runs the Dockerfile's entry point and health check in a root directory that contains only the
/// program.
pub(super) fn test(job: &Job) -> Result<()> {
    let root = job.dir("image")?;
    let dockerfile = dockerfile()?;
    // Root can change the root directory without a user namespace, which containers forbid.
    let namespace = (!rustix::process::geteuid().is_root()).then_some("--map-root-user");
    step::output(Command::new("unshare").args(namespace).args(["--root=/", "true"]))
        .context(Unavailable)?;
    let enter = |instruction: &str| -> Result<Command> {
        let mut unshare = Command::new(step::find_on_path("unshare").unwrap_or_default());
        unshare.args(namespace).arg("--root").arg(&root).args(words(&dockerfile, instruction)?);
        unshare.env_clear().env("PATH", "/usr/local/bin");
        Ok(unshare)
    };
    files::copy(&program::unpack(job, job.target)?, &root.join("usr/local/bin/pinfold"))?;
    let mut serve = enter("ENTRYPOINT")?;
    let server = ServerProcess::serve(serve.args(["--listen=127.0.0.1:0", "--data-dir=/data"]))?;
    step::output(enter("HEALTHCHECK")?.args(["--listen", server.address()]))?;
    Ok(())
}

fn dockerfile() -> Result<String> {
    Ok(fs::read_to_string(workspace::root().join("server/packaging/Dockerfile"))?)
}

/// Returns the command of a Dockerfile instruction. Fails if the command would need a shell.
fn words(dockerfile: &str, instruction: &str) -> Result<Vec<String>> {
    let line = dockerfile.lines().find(|line| line.starts_with(instruction));
    let array = line.and_then(|line| Some(&line[line.find('[')?..]));
    let array = array.with_context(|| format!("the Dockerfile has no {instruction} [...]"))?;
    Ok(serde_json::from_str(array)?)
}

#[cfg(test)]
mod tests {
    use super::super::toolchain::CROSS_TOOLS;

    #[test]
    fn dockerfile_uses_the_same_zig_as_the_packages() {
        let dockerfile = super::dockerfile().unwrap();
        for tool in crate::build::cache::pins(CROSS_TOOLS) {
            assert!(dockerfile.contains(tool), "the Dockerfile does not install {tool}");
        }
    }

    #[test]
    fn dockerfile_installs_the_licences() {
        let install = format!("/image/usr/share/doc/pinfold {}", super::super::LICENCES.join(" "));
        assert!(super::dockerfile().unwrap().contains(&install));
    }
}
