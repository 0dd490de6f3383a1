//! Delivers log records to JavaScript. The whole process shares one log. The main thread and worker
//! threads can all listen to the log, and each listener receives its own copy of every record.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use napi::bindgen_prelude::Function;
use napi_derive::napi;
use pinfold_glue::{Log, LogRecord, Waker};
use pinfold_system::internal::lock;

use crate::client::js_notifier;

/// The maximum number of records buffered per listener. When the buffer is full, the oldest record
/// is dropped.
const MAX_RECORDS: usize = 16_384;
/// The log level of warnings, which are recorded even if no listener has enabled them.
const WARNING: i32 = 2;

/// One listener for each JavaScript thread that has called `listen` and has not exited yet.
static LISTENERS: Mutex<Vec<Arc<Listener>>> = Mutex::new(Vec::new());

struct Listener {
    level: AtomicI32,
    records: Mutex<VecDeque<LogRecord>>,
    notify: Box<dyn Fn() + Send + Sync>,
}

/// A JavaScript thread's subscription to the log records of clients, recipes and embedded servers.
#[napi]
pub struct NativeLog {
    listener: Arc<Listener>,
}

/// Creates a log subscription. It receives records once `set_level` has been called.
/// `wake` is called on the JavaScript thread when a record is available.
#[napi]
pub(crate) fn listen(wake: Function<'_, (), ()>) -> napi::Result<NativeLog> {
    let listener = Arc::new(Listener {
        level: AtomicI32::new(0),
        records: Mutex::default(),
        notify: Box::new(js_notifier(wake)?),
    });
    lock(&LISTENERS).push(listener.clone());
    Ok(NativeLog { listener })
}

/// Sets the process-wide log level to the most verbose level that any listener has requested.
fn update_level(listeners: &[Arc<Listener>]) {
    let levels = listeners.iter().map(|listener| listener.level.load(Ordering::Relaxed));
    let log = Log::listen(levels.fold(WARNING, i32::max));
    let source = log.clone();
    log.set_waker(Waker::callback(move || broadcast(&source)));
}

/// Copies each pending record to the listeners that have enabled the record's log level. All
/// listeners receive the records in the same order.
///
/// If no listener has enabled a record that is shown by default, the first listener receives it and
/// prints it. The record is thus printed once, even if several threads have loaded the package.
fn broadcast(log: &Log) {
    let listeners = lock(&LISTENERS);
    while let Some(record) = log.next(Duration::ZERO) {
        let is_enabled =
            |listener: &&Arc<Listener>| record.level <= listener.level.load(Ordering::Relaxed);
        let is_unheard =
            record.is_shown_by_default && !listeners.iter().any(|listener| is_enabled(&listener));
        let printer = listeners.first().filter(|_| is_unheard);
        for listener in listeners.iter().filter(is_enabled).chain(printer) {
            let mut records = lock(&listener.records);
            if records.len() == MAX_RECORDS {
                records.pop_front();
            }
            records.push_back(record.clone());
            (listener.notify)();
        }
    }
}

#[napi]
impl NativeLog {
    /// Sets the most verbose log level that this subscription receives. With a level of 0, it
    /// only receives records that are shown by default and that no other subscription receives.
    #[napi]
    pub fn set_level(&self, level: i32) {
        self.listener.level.store(level, Ordering::Relaxed);
        update_level(&lock(&LISTENERS));
    }

    /// Returns the next record as `[level, source, message, isShownByDefault]`, or null if none is
    /// buffered.
    #[napi]
    pub fn next(&self) -> Option<(i32, String, String, bool)> {
        let record = lock(&self.listener.records).pop_front()?;
        Some((record.level, record.source, record.message, record.is_shown_by_default))
    }
}

impl Drop for NativeLog {
    fn drop(&mut self) {
        let mut listeners = lock(&LISTENERS);
        listeners.retain(|listener| !Arc::ptr_eq(listener, &self.listener));
        update_level(&listeners);
    }
}
