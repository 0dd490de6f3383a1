//! Validation and generation of worker and master IDs.

use std::hash::{BuildHasher, RandomState};

use pinfold_client::{Client, Error};

use crate::base::registration::validate_id;
use crate::base::session::unique_id;

/// Returns `id`, or a newly generated unique ID if `id` is empty.
///
/// # Errors
/// Returns `INVALID_ARGUMENT` if `id` is not a valid znode name.
pub(crate) fn resolve_id(client: &Client, id: &str) -> Result<String, Error> {
    match id {
        "" => Ok(generate_id(client)),
        id => validate_id(id).map(|()| id.to_owned()),
    }
}

/// Generates an ID whose random suffix comes from the client, which a simulation can seed.
pub(crate) fn generate_id(client: &Client) -> String {
    id_with_suffix(&unique_id(client)[..8])
}

/// Generates an ID for an SDK, whose workers and masters expose their IDs before they start.
#[doc(hidden)]
#[must_use]
pub fn default_id() -> String {
    // Every `RandomState` has different keys, which are seeded by the operating system.
    id_with_suffix(&format!("{:08x}", RandomState::new().hash_one(()) >> 32))
}

/// Joins the host name, the process ID and `suffix`.
fn id_with_suffix(suffix: &str) -> String {
    let host = rustix::system::uname().nodename().to_string_lossy().replace('/', "-");
    format!("{host}-{}-{suffix}", std::process::id())
}
