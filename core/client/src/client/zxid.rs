//! Reads and advances the zxid of an ensemble, from which fencing tokens are derived.

use std::sync::atomic::Ordering;

use pinfold_proto::ErrorCode;

use crate::wire::Extension;
use crate::{Client, Error, Request};

/// Returns a zxid that is at least that of every write that was acknowledged before the call.
///
/// # Errors
/// Returns an error if the request fails.
pub async fn read_zxid(client: &Client) -> Result<i64, Error> {
    client.sync("/").await?;
    Ok(client.shared().last_zxid.load(Ordering::Relaxed))
}

/// Asks the ensemble to move its zxid to the clock, as a restore does. This has no effect on a
/// server that does not support it.
///
/// # Errors
/// Returns an error if the request fails.
pub async fn advance_zxid(client: &Client) -> Result<(), Error> {
    let request = Request::Sync { path: "/".to_owned() };
    match client.submit_extended(request, Extension::AdvanceZxid, |_| Some(())).await {
        Err(error) if error.is(ErrorCode::Unimplemented) => Ok(()),
        advanced => advanced,
    }
}
