//! The strings that a submitter attaches to a job. The queue stores them and never reads them.

use std::collections::BTreeMap;

use pinfold_client::Error;

use crate::base::session::invalid_argument;

/// The maximum size of a job's metadata, in bytes of JSON.
pub const MAX_METADATA: usize = 4_096;

pub(crate) type Metadata = BTreeMap<String, String>;

/// Checks that the metadata fits into a header, and that C can show each entry as `name=value`.
pub(crate) fn check(metadata: &Metadata) -> Result<(), Error> {
    if metadata.is_empty() {
        return Ok(());
    }
    let bytes = serde_json::to_vec(metadata).map_or(usize::MAX, |json| json.len());
    if bytes > MAX_METADATA {
        return Err(invalid_argument(format!(
            "metadata has {bytes} bytes as JSON, but the limit is {MAX_METADATA}"
        )));
    }
    for (name, value) in metadata {
        if name.is_empty() || name.contains(['=', '\0']) {
            return Err(invalid_argument(format!(
                "invalid metadata name {name:?}: it must not be empty or contain '=' or NUL"
            )));
        }
        if value.contains('\0') {
            return Err(invalid_argument(format!("metadata {name:?} must not contain NUL")));
        }
    }
    Ok(())
}
