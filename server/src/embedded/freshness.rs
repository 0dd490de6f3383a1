//! Records on disk when the server was last known to be up to date.
//!
//! The log of an idle server looks like that of one that is cut off from its ensemble. So that
//! `pinfold backup` can tell them apart, a server that serves writes keeps setting the modification
//! time of its identity file, whose contents never change.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use crate::shared::Shared;

const IDENTITY_FILE: &str = "pinfold.id";
const INTERVAL: Duration = Duration::from_secs(1);

/// Updates the time once per [`INTERVAL`], for as long as the server runs.
pub(super) async fn record_freshness(shared: &Shared) {
    let mut file = None;
    loop {
        if shared.mode().is_some() && !shared.is_read_only() {
            let path = shared.config.data_dir.join(IDENTITY_FILE);
            let open = file.take();
            let now = SystemTime::now();
            // If this fails, `pinfold backup` may report current data as stale.
            let touched = shared.environment.offload(move || touch(&path, open, now)).await;
            file = touched.ok().and_then(Result::ok);
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Sets the time of the file that is `open`, or of the one at `path` if a repair has replaced it.
/// Keeping the file open protects a volume that is later mounted on the path.
fn touch(path: &Path, open: Option<File>, now: SystemTime) -> io::Result<File> {
    let open = open.filter(|file| file.metadata().is_ok_and(|metadata| metadata.nlink() > 0));
    let file = open.map_or_else(|| File::open(path), Ok)?;
    file.set_modified(now)?;
    Ok(file)
}
