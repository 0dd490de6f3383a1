//! Installs the programs of a third-party server into the cache.

use std::path::PathBuf;

use anyhow::Result;

use crate::build::cache;
use crate::step;

/// The directories of an installed server.
pub(crate) struct Installation {
    /// The directory with the programs.
    pub(crate) programs: PathBuf,
    /// The directory with the programs' shared libraries.
    pub(crate) libraries: PathBuf,
}

impl Installation {
    /// Fetches `package` from conda-forge into the cache entry for the server `name`.
    pub(crate) fn conda_forge(name: &str, package: &str) -> Result<Installation> {
        let entry = cache::get_or_create(&format!("conda-{name}"), package, |dir| {
            cache::conda_forge(dir, &[package]).map(drop)
        })?;
        Ok(Installation { programs: entry.join("root/bin"), libraries: entry.join("root/lib") })
    }

    /// Fetches `package` from conda-forge if micromamba is on the `PATH`, and calls `debian` for an
    /// older release otherwise.
    pub(crate) fn newest(
        name: &str,
        package: &str,
        debian: fn() -> Result<Installation>,
    ) -> Result<Installation> {
        if step::is_on_path("micromamba") {
            return Installation::conda_forge(name, package);
        }
        eprintln!("micromamba is not on the PATH; using Debian's release instead of {package}");
        debian()
    }
}
