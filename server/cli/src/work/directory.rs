//! Explains a failed start by a deleted working directory, as a deployment can leave it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// Returns `report`, the reason why the application cannot be loaded. If the working directory has
/// been deleted, a line that names it comes first, because an interpreter does not know the name.
pub(super) fn blame_if_deleted(report: String) -> String {
    if !env::current_dir().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        return report;
    }

    // Linux still knows the path, with its links resolved. Elsewhere, the shell has left it.
    let path = fs::read_link("/proc/self/cwd").ok();
    let path = path.or_else(|| env::var_os("PWD").map(PathBuf::from));
    let Some(path) = path.as_deref().map(Path::to_string_lossy) else { return report };
    format!(
        "the worker's directory {} has been deleted; restart the worker in the application's \
         current directory\n{report}",
        path.trim_end_matches(" (deleted)")
    )
}
