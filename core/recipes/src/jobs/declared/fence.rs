//! Ties the declarations of a worker to its membership in a version of its App.
//!
//! The other versions declare again when they see that a version has ended. A write of that version
//! which arrived later would undo their work, and nothing would repair it.

use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error, ErrorKind, MultiOp};

use crate::base::session::claim_lost;

/// The znode that must exist for a write to apply. The default lets every write apply.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fence(Option<String>);

impl Fence {
    pub(crate) fn new(member: Option<&str>) -> Fence {
        Fence(member.map(str::to_owned))
    }

    /// Applies `ops` in one multi.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the fence's znode no longer exists, and the errors of the multi.
    pub(crate) async fn write(&self, client: &Client, mut ops: Vec<MultiOp>) -> Result<(), Error> {
        let Some(member) = &self.0 else { return client.multi(ops).await.map(drop) };
        ops.insert(0, MultiOp::Check { path: member.clone(), version: -1 });
        match client.multi(ops).await {
            Err(error) if error.op_index() == Some(0) && error.is(NoNode) => {
                Err(claim_lost(member, "the worker's znode in its App's version has been deleted"))
            }
            written => written.map(drop),
        }
    }
}

/// Returns `true` if `error` comes from a write that its [`Fence`] has stopped.
pub(crate) fn is_fenced(error: &Error) -> bool {
    error.kind() == ErrorKind::ClaimLost
}
