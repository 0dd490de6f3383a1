//! Reads the aliases, pauses and limits of a queue's tasks from a server's tree.

use pinfold_client::Error;

use super::Inspector;
use crate::jobs::layout::parse_setting_name;
use crate::jobs::read::controls::Controls;
use crate::jobs::record::aliases::Aliases;
use crate::jobs::record::task_control::TaskControl;

impl Inspector<'_> {
    /// Returns the former names of the queue's jobs, if the user may read them.
    pub(super) fn aliases(&self) -> Aliases {
        let znode = self.tree.get(&self.layout.aliases()).ok().flatten();
        znode.map(|znode| Aliases::decode(&znode.data)).unwrap_or_default()
    }

    /// Returns the tasks that are paused or limited, ordered by name.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not list them.
    pub fn task_controls(&self) -> Result<Vec<(String, TaskControl)>, Error> {
        let mut controls = Controls::new();
        for (child, znode) in self.all_children(&self.layout.controls())? {
            let Some((name, setting)) = parse_setting_name(&child) else { continue };
            controls.entry(name).or_default().add(setting, znode.as_ref().map(|znode| &znode.data));
        }
        Ok(controls.into_iter().filter(|(_, control)| *control != TaskControl::default()).collect())
    }
}
