//! Keeps the state of a schedule for a while after its declaration has gone.
//!
//! The restart of the only worker that declares a schedule looks like a deployment that deletes it.
//! The schedule must stop at once in either case, so its record moves to `retired`, and a worker
//! that declares it again continues from there.

use std::time::Duration;

use futures::stream::{self, StreamExt, TryStreamExt};
use pinfold_client::ErrorCode::{BadVersion, NoAuth, NoNode, QuotaExceeded};
use pinfold_client::{Error, MultiOp, Stat};

use crate::base::payload::encode;
use crate::base::znode::none_if_unreadable;
use crate::jobs::model::schedule::record::ScheduleRecord;
use crate::jobs::queue::schedules::{MAX_IN_FLIGHT, Schedules};
use crate::jobs::read::clock::{millis, now};

/// How long a retired record counts. A schedule that was taken out for a night must not make up
/// for a due time when it returns.
const LIFETIME: Duration = Duration::from_secs(3_600);

impl Schedules {
    /// Moves a schedule, whose znode has `version`, to `retired`. Only deletes it if there is no
    /// room or permission for that.
    pub(super) async fn retire(
        &self,
        name: &str,
        record: &ScheduleRecord,
        version: i32,
    ) -> Result<(), Error> {
        let delete = MultiOp::delete(self.layout.schedule(name), version);
        let path = self.layout.retired_schedule(name);
        let data = encode(&record.head, b"");
        let moved = async {
            let creator = self.layout.creator(&self.client).await?;
            creator.create_missing_path(&self.client, &self.layout.retired()).await?;
            let store = match self.client.exists(&path).await? {
                Some(stat) => MultiOp::set(&path, data, stat.version),
                None => creator.persistent_op(path.clone(), data),
            };
            self.write(vec![delete.clone(), store]).await
        };
        match moved.await {
            Err(error) if error.is(QuotaExceeded) || error.is(NoAuth) => {
                self.write(vec![delete]).await
            }
            moved => moved,
        }
    }

    /// Returns the record with which a declared schedule is created, and the operation that
    /// consumes its retired record.
    pub(super) async fn continue_retired(
        &self,
        name: &str,
        wanted: ScheduleRecord,
    ) -> Result<(ScheduleRecord, Option<MultiOp>), Error> {
        let path = self.layout.retired_schedule(name);
        let Some((data, stat)) = none_if_unreadable(self.client.get(&path).await)? else {
            return Ok((wanted, None));
        };
        // The task may have been renamed. A stored schedule is replaced whatever its task, too.
        let record = match ScheduleRecord::read(&data, &stat) {
            Ok(before) if !self.has_expired(&stat) => wanted.replacing(&before),
            _ => wanted,
        };
        Ok((record, Some(MultiOp::delete(path, stat.version))))
    }

    /// Deletes the retired records that no longer count.
    pub(super) async fn expire_retired(&self) -> Result<(), Error> {
        let listed = none_if_unreadable(self.client.get_children(&self.layout.retired()).await)?;
        let paths = listed.unwrap_or_default().0.into_iter();
        let deletes = paths.map(|name| self.delete_if_expired(self.layout.retired_schedule(&name)));
        stream::iter(Vec::from_iter(deletes)).buffer_unordered(MAX_IN_FLIGHT).try_collect().await
    }

    async fn delete_if_expired(&self, path: String) -> Result<(), Error> {
        let stat = none_if_unreadable(self.client.exists(&path).await)?.flatten();
        let Some(stat) = stat.filter(|stat| self.has_expired(stat)) else { return Ok(()) };
        match self.client.delete(&path, stat.version).await {
            Err(error) if error.is(BadVersion) || error.is(NoNode) || error.is(NoAuth) => Ok(()),
            deleted => deleted,
        }
    }

    fn has_expired(&self, retired: &Stat) -> bool {
        retired.mtime.saturating_add(millis(LIFETIME)) < now(&self.client)
    }
}
