//! Reads the pauses and limits of a queue's tasks.

use std::collections::BTreeMap;

use pinfold_client::{Client, Error};

use crate::base::bulk::read_all;
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::{Layout, parse_setting_name};
use crate::jobs::record::task_control::{Setting, TaskControl};

/// The tasks that are paused or limited, by name.
pub(crate) type Controls = BTreeMap<String, TaskControl>;

/// Reads the controls of all tasks. The reads are not one snapshot.
pub(crate) async fn read_controls(client: &Client, layout: &Layout) -> Result<Controls, Error> {
    let names = none_if_unreadable(client.get_children(&layout.controls()).await)?;
    let names = names.unwrap_or_default().0;
    let settings: Vec<_> = names.iter().filter_map(|name| parse_setting_name(name)).collect();
    let paths = settings.iter().map(|(name, setting)| layout.control(name, *setting)).collect();
    let read = |path: String| {
        let pending = client.get(&path);
        async { none_if_unreadable(pending.await) }
    };
    let mut controls = Controls::new();
    for ((name, setting), found) in settings.into_iter().zip(read_all(client, paths, read).await?) {
        controls.entry(name).or_default().add(setting, found.as_ref().map(|(data, _)| data));
    }
    controls.retain(|_, control| *control != TaskControl::default());
    Ok(controls)
}

/// Reads the control of the task `name`.
pub(crate) async fn read_control(
    client: &Client,
    layout: &Layout,
    name: &str,
) -> Result<TaskControl, Error> {
    let mut control = TaskControl::default();
    if name.is_empty() {
        return Ok(control);
    }
    let settings = [Setting::Paused, Setting::Limit];
    for (setting, pending) in
        settings.map(|setting| (setting, client.get(&layout.control(name, setting))))
    {
        if let Some((data, _)) = none_if_unreadable(pending.await)? {
            control.add(setting, Some(&data));
        }
    }
    Ok(control)
}
