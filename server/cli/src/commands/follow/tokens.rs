//! Keeps fencing tokens from going backwards when clients switch to the copy.
//!
//! A token is the zxid of a write, and the target has its own zxids.

use pinfold_client::Client;
use pinfold_client::internal::{advance_zxid, read_zxid};

use crate::commands::Failure;

/// Whether the target's next tokens exceed those that the source has issued.
pub(super) enum TokenOrder {
    Increasing,
    Backwards { source_zxid: i64, target_zxid: i64 },
}

/// Asks the target to advance its zxid if that of the source is higher.
pub(super) async fn overtake(source: &Client, target: &Client) -> Result<TokenOrder, Failure> {
    // The source is read first, because both can be chroots of one ensemble.
    let source_zxid = read_zxid(source).await?;
    if read_zxid(target).await? >= source_zxid {
        return Ok(TokenOrder::Increasing);
    }
    advance_zxid(target).await?;
    let target_zxid = read_zxid(target).await?;
    Ok(if target_zxid >= source_zxid {
        TokenOrder::Increasing
    } else {
        TokenOrder::Backwards { source_zxid, target_zxid }
    })
}

impl TokenOrder {
    /// Fails if tokens would go backwards on a complete copy.
    pub(super) fn require_increasing(self) -> Result<(), Failure> {
        let TokenOrder::Backwards { source_zxid, target_zxid } = self else { return Ok(()) };
        Err(Failure::System(format!(
            "the copy is complete, but fencing tokens would go backwards: the target's zxid is \
             {target_zxid} and cannot be advanced to the source's {source_zxid}; before clients \
             switch, reset the highest token in each system that checks them"
        )))
    }
}
