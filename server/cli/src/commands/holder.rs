//! Describes the current holder of a lock, for the message that `lock` prints when it times out.

use jiff::Timestamp;
use pinfold_client::{Client, Error};
use pinfold_recipes::Participant;

/// Returns a description of the lock holder, including the time at which the holder joined the
/// lock's queue.
///
/// Returns `None` if this session is not waiting for the lock. For example, this session might have
/// just acquired the lock, or it might not have joined the queue yet.
pub(crate) async fn holder(
    client: &Client,
    participants: &[Participant],
) -> Result<Option<String>, Error> {
    let session = client.session().map(|session| session.id);
    // Search from the back, because the newest entry usually belongs to this session.
    for participant in participants.iter().rev().filter(|participant| !participant.holds) {
        let owner = client.exists(&participant.path).await?.map(|stat| stat.ephemeral_owner);
        if owner.is_some() && owner == session {
            return describe(client, participants).await;
        }
    }
    Ok(None)
}

/// Describes the first holder and counts the other holders.
async fn describe(client: &Client, participants: &[Participant]) -> Result<Option<String>, Error> {
    let mut holders = participants.iter().filter(|participant| participant.holds);
    let Some(first) = holders.next() else { return Ok(None) };
    let stat = match client.exists(&first.path).await? {
        Some(stat) => stat,
        // The holder has just left, so the lock is passing to the next waiter.
        None => return Ok(None),
    };
    let name = std::str::from_utf8(&first.data).map(str::trim).unwrap_or_default();
    let name = if name.is_empty() || name.contains(char::is_control) {
        format!("session {:#x}", stat.ephemeral_owner)
    } else {
        name.to_owned()
    };
    let others = match holders.count() {
        0 => "holds the lock".to_owned(),
        more => format!("and {more} more hold the lock"),
    };
    let since = Timestamp::from_millisecond(stat.ctime).map(|since| format!("{since:.0}"));
    Ok(Some(format!("{name} {others}, queued since {}", since.unwrap_or_default())))
}
