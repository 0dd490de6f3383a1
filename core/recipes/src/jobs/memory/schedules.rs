//! The schedules of a queue in memory, which are checked and listed but never due.

use pinfold_client::Error;

use super::MemoryQueue;
use crate::ScheduleDefinition;
use crate::internal::ScheduleInfo;
use crate::jobs::model::schedule::record::ScheduleRecord;
use crate::jobs::queue::schedules::checked_path;

impl MemoryQueue {
    /// Adds or replaces a schedule like [`crate::Schedules::add`].
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the definition is invalid.
    pub fn add_schedule(&mut self, definition: &ScheduleDefinition) -> Result<(), Error> {
        let mut record = ScheduleRecord::new(definition, self.now_ms)?;
        checked_path(&self.layout, &definition.name)?;
        if let Some(before) = self.schedules.get(&definition.name) {
            record = record.replacing(before);
        }
        // On a server, a new timing starts when its znode is written.
        if record.reached_ms() == 0 {
            record.restart(self.now_ms);
        }
        self.schedules.insert(definition.name.clone(), record);
        Ok(())
    }

    /// Removes a schedule. Returns `false` if it does not exist.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the name is not a valid znode name.
    pub fn remove_schedule(&mut self, name: &str) -> Result<bool, Error> {
        checked_path(&self.layout, name)?;
        Ok(self.schedules.remove(name).is_some())
    }

    /// Returns all schedules, sorted by name.
    pub fn schedules(&self) -> Vec<ScheduleInfo> {
        let records = self.schedules.clone().into_iter();
        records.map(|(name, record)| ScheduleInfo::new(name, record, self.now_ms)).collect()
    }
}
