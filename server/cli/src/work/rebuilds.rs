//! Watches the program of `--exec` for `--reload`.
//!
//! Comparing one file's metadata costs little. Unlike a watch, it also survives a build that
//! deletes the file's directory.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::stream::{LocalBoxStream, StreamExt, unfold};

/// The interval between two comparisons. A new file must stay unchanged for that long, because a
/// linker writes it in several steps.
const INTERVAL: Duration = Duration::from_millis(250);

/// Returns a stream that yields `program` each time that it has been rebuilt.
pub(super) fn watch(program: PathBuf) -> LocalBoxStream<'static, PathBuf> {
    let running = version(&program);
    let next = async |(program, running): (PathBuf, _)| {
        let mut previous = running;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let current = version(&program);
            if current.is_some() && current != running && current == previous {
                return Some((program.clone(), (program, current)));
            }
            previous = current;
        }
    };
    unfold((program, running), next).boxed_local()
}

#[derive(Clone, Copy, PartialEq)]
struct FileVersion {
    inode: u64,
    size: u64,
    mtime: i64,
    mtime_nsec: i64,
}

/// Returns a value that differs for each build, or `None` if the file is missing.
fn version(file: &Path) -> Option<FileVersion> {
    let status = file.metadata().ok()?;
    Some(FileVersion {
        inode: status.ino(),
        size: status.size(),
        mtime: status.mtime(),
        mtime_nsec: status.mtime_nsec(),
    })
}
