//! Forwards the process's log records to a callback of the application.

use std::ffi::c_void;

use pinfold_glue::{Log, LogRecord};
use pinfold_system::internal::BlockedSignals;

use crate::argconv::UserData;
use crate::exceptions::{Word, word};
use crate::failure::{Failure, SYSTEM_ERROR, c_string, guard, set_has_log_listener};
use crate::kinds::{pinfold_destroy_fn, pinfold_log_fn, pinfold_status_t};

/// Sets the callback that receives the log records of all clients, recipes and embedded servers in
/// this process. The callback replaces any previous one, and passing NULL removes it.
///
/// `level` is the most verbose `PINFOLD_LOG_LEVEL_*` value to deliver. The records cover events
/// such as lost and restored connections, expired sessions and rejected requests. They never
/// contain passwords.
///
/// Until this function is called, warnings of recipes, such as those about dead letters, are
/// printed to standard error. Passing NULL silences them.
///
/// The callback runs on a dedicated thread and receives one record at a time. A forked child
/// process must call this function again to receive records.
///
/// This function blocks until the previous callback has returned and its `user_data` has been
/// destroyed, unless that callback calls it.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_log_listen(
    level: i32,
    callback: pinfold_log_fn,
    user_data: *mut c_void,
    destroy: pinfold_destroy_fn,
) -> pinfold_status_t {
    let user_data = UserData::new(user_data, destroy);
    guard(|| {
        let level = if callback.is_some() { level } else { 0 };
        set_has_log_listener(level > 0);
        let log = Log::listen(level);
        let Some(callback) = callback else {
            log.remove_listener();
            return Ok(());
        };
        let _blocked = BlockedSignals::block();
        let spawned = log.set_listener(move |record: &LogRecord| {
            let source = c_string(&record.source);
            let message = c_string(&record.message);
            let arguments = [word(record.level), source.as_ptr().cast(), message.as_ptr().cast()];
            if let Err(failure) = user_data.call(callback as Word, arguments) {
                // Logging this failure would invoke the failing callback again.
                failure.print();
            }
        });
        spawned.map_err(|error| {
            Failure::new(SYSTEM_ERROR, &format!("cannot spawn the log thread: {error}"))
        })
    })
}
