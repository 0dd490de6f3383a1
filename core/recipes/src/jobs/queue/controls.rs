//! Pauses and limits all jobs of one task.

use bytes::Bytes;
use futures::future::try_join;
use pinfold_client::ErrorCode::{NoNode, NodeExists, QuotaExceeded};
use pinfold_client::{Client, CreateMode, Error, MultiOp};

use super::pause::delete_marker;
use super::{QueueInner, TaskQueue};
use crate::base::payload::encode;
use crate::base::retry::retry_on_disconnect;
use crate::base::turns::{Effect, switch_in_turn};
use crate::base::znode::none_if_missing;
use crate::jobs::declared::aliases::read_aliases;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::model::options::check_name;
use crate::jobs::read::controls::{read_control, read_controls};
use crate::jobs::record::aliases::Aliases;
use crate::jobs::record::task_control::{LimitRecord, Setting, TaskControl, TaskLimit};

impl TaskQueue {
    /// Pauses the task `name`, so that none of its jobs is assigned or claimed until
    /// [`TaskQueue::resume_task`] is called. Other tasks are not affected.
    ///
    /// As with [`TaskQueue::pause`], jobs can still be submitted, assigned jobs keep running, and
    /// deadlines still apply. The pause outlives this session and any master.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if `name` is empty or longer than 255 bytes, and otherwise the
    /// same errors as [`TaskQueue::pause`].
    pub async fn pause_task(&self, name: &str) -> Result<(), Error> {
        self.write_setting(name, Setting::Paused, Bytes::new()).await
    }

    /// Resumes the task `name`, and keeps its limit. Does nothing if it is not paused.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::pause_task`].
    pub async fn resume_task(&self, name: &str) -> Result<(), Error> {
        self.remove_setting(name, Setting::Paused).await
    }

    /// Replaces the limit on the task `name`. An empty limit removes it.
    ///
    /// The leading master applies the limit to all jobs of the task, including those that are
    /// already waiting, in addition to any limit that a job was submitted with. Assigned jobs
    /// count towards `max_running`, and are not stopped. Workers that claim their jobs receive
    /// none of a limited task. The limit outlives this session and any master.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if `max_starts` has no valid period, and otherwise the same
    /// errors as [`TaskQueue::pause_task`].
    pub async fn limit_task(&self, name: &str, limit: TaskLimit) -> Result<(), Error> {
        self.limit_tasks(&[name.to_owned()], limit).await
    }

    /// Replaces the limits on several tasks like [`TaskQueue::limit_task`], with one limit
    /// towards which all of their jobs count.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::limit_task`].
    #[doc(hidden)]
    pub async fn limit_tasks(&self, names: &[String], limit: TaskLimit) -> Result<(), Error> {
        limit.check()?;
        let mut record = LimitRecord { limit, names: Vec::new() };
        for name in names {
            check_name(name)?;
            if names.len() > 1 && !record.names.contains(name) {
                record.names.push(name.clone());
            }
        }
        for name in names {
            if limit.is_empty() {
                self.remove_setting(name, Setting::Limit).await?
            } else {
                self.write_setting(name, Setting::Limit, encode(&record, b"")).await?
            }
        }
        Ok(())
    }

    /// Returns the pause and the limit of the task `name`.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::pause_task`].
    pub async fn task_control(&self, name: &str) -> Result<TaskControl, Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        check_name(name)?;
        retry_on_disconnect(client, || read_control(client, layout, name)).await
    }

    /// Returns the tasks that are paused or limited, ordered by name.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::pause`].
    pub async fn task_controls(&self) -> Result<Vec<(String, TaskControl)>, Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        retry_on_disconnect(client, || read_controls(client, layout)).await.map(Vec::from_iter)
    }

    /// Returns the former names that the workers of an App have declared for its tasks.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::pause`].
    #[doc(hidden)]
    pub async fn aliases(&self) -> Result<Aliases, Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        retry_on_disconnect(client, || read_aliases(client, layout)).await
    }

    /// Gives the task `current` the pause of its `former` name, and the limit unless it has one.
    pub(crate) async fn copy_control(&self, former: &str, current: &str) -> Result<(), Error> {
        let (copied, own) = try_join(self.task_control(former), self.task_control(current)).await?;
        if copied.is_paused() && !own.is_paused() {
            let QueueInner { client, layout, .. } = &*self.inner();
            retry_on_disconnect(client, || copy_pause(client, layout, former, current)).await?;
        }
        if !copied.limit().is_empty() && own.limit().is_empty() {
            let mut names = copied.limited_names(former);
            names.push(current.to_owned());
            self.limit_tasks(&names, copied.limit()).await?;
        }
        Ok(())
    }

    async fn write_setting(&self, name: &str, setting: Setting, data: Bytes) -> Result<(), Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        check_name(name)?;
        let path = layout.control(name, setting);
        let effect = if setting == Setting::Paused { Effect::Pause } else { Effect::Other };
        let store = store_setting(client.clone(), layout.clone(), path, data);
        switch_in_turn(client, line(layout, name), effect, store).await
    }

    async fn remove_setting(&self, name: &str, setting: Setting) -> Result<(), Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        check_name(name)?;
        let path = layout.control(name, setting);
        let effect = if setting == Setting::Paused { Effect::Resume } else { Effect::Other };
        switch_in_turn(client, line(layout, name), effect, delete_marker(client.clone(), path))
            .await
    }
}

/// Returns the path under which the changes to a task's pause and limit take turns.
fn line(layout: &Layout, name: &str) -> String {
    layout.control(name, Setting::Paused)
}

/// Pauses the task `current`, unless `former` has been resumed in the meantime.
async fn copy_pause(
    client: &Client,
    layout: &Layout,
    former: &str,
    current: &str,
) -> Result<(), Error> {
    let [from, to] = [former, current].map(|name| layout.control(name, Setting::Paused));
    let create = layout.control_creator(client).await?.persistent_op(to, Bytes::new());
    match client.multi(vec![MultiOp::Check { path: from, version: -1 }, create]).await {
        Err(error) if error.is(NoNode) || error.is(NodeExists) => Ok(()),
        copied => copied.map(drop),
    }
}

/// Creates or replaces the setting at `path`.
async fn store_setting(
    client: Client,
    layout: Layout,
    path: String,
    data: Bytes,
) -> Result<(), Error> {
    let client = &client;
    retry_on_disconnect(client, || layout.prepare(client)).await?;
    let creator = retry_on_disconnect(client, || layout.control_creator(client)).await?;
    retry_on_disconnect(client, || async {
        while none_if_missing(client.set(&path, data.clone(), -1).await)?.is_none() {
            let created = match none_if_missing(create(client, &creator, &path, &data).await) {
                Ok(Some(_)) => break,
                Ok(None) => create(client, &creator, &layout.controls(), &Bytes::new()).await,
                Err(error) => Err(error),
            };
            match created {
                Err(error) if !error.is(NodeExists) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    })
    .await
}

/// Creates a persistent znode, also on servers that have reached their limit on data.
async fn create(client: &Client, creator: &Creator, path: &str, data: &Bytes) -> Result<(), Error> {
    match creator.create(client, path, data.clone(), CreateMode::Persistent).await {
        // Such servers refuse a new znode with data, but admit an empty one that the same multi
        // fills. With two updates, a small record also fits into their last reserve, which allows
        // 256 bytes for each. An operator needs the limit most when failures have used up the rest.
        Err(error) if error.is(QuotaExceeded) && !data.is_empty() => {
            client.multi(creator.versioned_ops(path.to_owned(), data.clone(), 2)).await.map(drop)
        }
        created => created.map(drop),
    }
}
