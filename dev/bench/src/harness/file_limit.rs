//! Manages the open file limit. Each session needs one file descriptor in the client and another in
//! the server.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// A limit that is high enough for the largest row.
const WANTED: u64 = 110_000;

/// Raises the limit of this process and its future children as far as permitted.
pub(super) fn raise() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let wanted = Some(maximum.map_or(WANTED, |maximum| maximum.max(WANTED)));
    if setrlimit(Resource::Nofile, Rlimit { current: wanted, maximum: wanted }).is_err() {
        // Raising the hard limit requires privileges, but any process may raise its soft limit.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    }
}
