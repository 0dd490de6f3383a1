//! Asks a server what it offers beyond ZooKeeper's protocol.

use pinfold_proto::{ErrorCode, Stat, jute};

use super::convert::to_data;
use crate::wire::Extension;
use crate::{Client, Error, Request};

/// Returns `true` if the server to which `client` is connected has the capability `name`.
///
/// # Errors
/// Returns an error if the request fails.
pub async fn has_capability(client: &Client, name: &str) -> Result<bool, Error> {
    let request = Request::Exists { path: "/".to_owned(), watch: false };
    let body = match client.submit_extended(request, Extension::Capabilities, to_data).await {
        // Only a server without capabilities looks at the path.
        Err(error) if error.is(ErrorCode::NoNode) || error.is(ErrorCode::NoAuth) => {
            return Ok(false);
        }
        reply => reply?.0,
    };
    let reply = jute::from_bytes::<(Stat, Vec<&str>)>(&body);
    Ok(reply.is_ok_and(|(_, names)| names.contains(&name)))
}
