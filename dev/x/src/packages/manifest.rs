//! Describes the output directory with software bills of materials and checksums.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use fs_err as fs;
use sha2::{Digest, Sha256};

use super::toolchain;
use crate::build::{cache, workspace};
use crate::{files, step};

/// The name of the checksum file, which `sha256sum --check` can verify.
const CHECKSUM_FILE: &str = "SHA256SUMS";

/// Writes the bills of materials of the program and of each library to `dir`, and then the
/// checksums of all files there.
pub(super) fn write(dir: &Path) -> Result<()> {
    // The tool runs for a second, so optimising it would only add minutes of compilation.
    let sbom = cache::cargo_tool("cargo-sbom", "0.10.0", &["cargo-sbom", "--debug"])?;
    for name in toolchain::CRATES {
        let mut command = Command::new(&sbom);
        command.current_dir(workspace::root()).args(["--cargo-package", name]);
        let text = step::output(command.args(["--output-format", "cyclone_dx_json_1_6"]))?;
        fs::write(dir.join(format!("{name}.cdx.json")), text)?;
    }

    let mut sums = String::new();
    for file in files::list(dir, "")? {
        if file.is_file() && !file.ends_with(CHECKSUM_FILE) {
            let digest = Sha256::digest(fs::read(&file)?);
            sums.extend(digest.iter().map(|byte| format!("{byte:02x}")));
            sums += &format!("  {}\n", file.file_name().unwrap_or_default().display());
        }
    }
    Ok(fs::write(dir.join(CHECKSUM_FILE), sums)?)
}
