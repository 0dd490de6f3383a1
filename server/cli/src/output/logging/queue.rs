//! A logger that writes on a thread of its own.
//!
//! If the reader of standard error stalls, `pinfold work` must still keep its session alive and
//! enforce time limits. Records are therefore queued, and dropped when the queue is full.

use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::time::Duration;

use tracing::Level;

use super::json::is_json_log;
use super::{escape, filter_or, install, truncate, write_stderr};

/// The length to which a stack trace is truncated, in bytes.
pub(crate) const MAX_DETAILS_BYTES: usize = 8_192;
const MAX_QUEUED_RECORDS: usize = 16_384;
/// The pause after each batch of records, which saves a wake-up for every record.
const BATCH_INTERVAL: Duration = Duration::from_millis(5);
/// How long the command waits for a stalled reader before it exits.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

static QUEUE: LazyLock<SyncSender<LogItem>> = LazyLock::new(|| {
    let (queue, items) = sync_channel(MAX_QUEUED_RECORDS);
    std::thread::spawn(move || write_records(&items));
    queue
});
/// The number of records that were dropped and have not been reported yet.
static DROPPED: AtomicU64 = AtomicU64::new(0);

enum LogItem {
    Record(Vec<u8>),
    Flush(Sender<()>),
}

/// Installs the global logger. `PINFOLD_LOG` overrides `default_filter`, but the target `silenced`
/// stays off.
pub(crate) fn init_queued_logging(default_filter: &str, silenced: &str) {
    let off = format!("{silenced}=off").parse().expect("a target is a valid directive");
    install(filter_or(default_filter).add_directive(off), false, || QueueWriter);
}

/// Adds lines, such as a stack trace, below the last warning. They are indented, so that they
/// cannot pass for records. In JSON, they become one record.
pub(crate) fn log_details(text: &str) {
    if text.is_empty() || !tracing::enabled!(Level::WARN) {
        return;
    }
    let text = truncate(text, MAX_DETAILS_BYTES);
    if is_json_log() {
        return tracing::warn!(stack_trace = &*text, "details of the previous record");
    }
    let lines = text.lines().flat_map(|line| ["    ", line, "\n"]);
    enqueue(escape::lines(&lines.collect::<String>()).as_bytes());
}

/// Waits until the queued records have been written.
pub(crate) fn flush_log() {
    let (done, written) = channel();
    if QUEUE.try_send(LogItem::Flush(done)).is_ok() {
        let _ = written.recv_timeout(FLUSH_TIMEOUT);
    }
}

fn enqueue(record: &[u8]) {
    if QUEUE.try_send(LogItem::Record(record.to_vec())).is_err() {
        DROPPED.fetch_add(1, Ordering::Relaxed);
    }
}

struct QueueWriter;

impl io::Write for QueueWriter {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        enqueue(record);
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write_records(items: &Receiver<LogItem>) {
    while let Ok(first) = items.recv() {
        for item in std::iter::once(first).chain(items.try_iter()) {
            // One write for each record keeps it apart from the output of other processes.
            match item {
                LogItem::Record(record) => {
                    let _ = write_stderr(&record);
                }
                LogItem::Flush(done) => {
                    let _ = done.send(());
                }
            }
        }
        match DROPPED.swap(0, Ordering::Relaxed) {
            0 => {}
            records => tracing::warn!(records, "standard error is too slow; dropped log records"),
        }
        std::thread::sleep(BATCH_INTERVAL);
    }
}
