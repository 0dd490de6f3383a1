//! Reads the payloads of `queue submit` from standard input.
//!
//! The reads run on another thread, so that the session stays alive while the input is slow.

use std::collections::HashMap;
use std::io::{self, BufRead};

use bytes::Bytes;
use futures::future::OptionFuture;
use pinfold_recipes::{MAX_KEY, TaskOptions, TaskQueue};
use tokio::task::spawn_blocking;

use super::key_check::KeyCheck;
use super::{print, submitted_line};
use crate::commands::Failure;
use crate::commands::session::{RAISE_LIMIT, input_failure};
use crate::input::{read_all, read_line};
use crate::output::Progress;
use crate::print_error;

/// How much of the input is read and checked before any of it is submitted, in bytes. A mistake in
/// a smaller input therefore submits nothing.
const PART_BYTES: usize = 32 << 20;
/// The number of jobs that are submitted between two updates of the progress.
const TASKS_PER_CALL: usize = 4_096;
/// The mark with which Windows tools start a UTF-8 file.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Reads all of standard input as one payload of at most `limit` bytes.
pub(super) async fn read_payload(limit: usize) -> Result<Bytes, Failure> {
    let read = spawn_blocking(move || read_all(io::stdin(), limit)).await;
    let read = read.unwrap_or_else(|error| Err(error.into()));
    read.map(Bytes::from).map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => Failure::System(format!(
            "stopped reading standard input: the payload has {} bytes, the limit is {limit}; \
             {RAISE_LIMIT}",
            limit + 1
        )),
        _ => input_failure("standard input", &error),
    })
}

/// Submits one job of the task `name` for each line of standard input, and prints the job IDs.
pub(super) async fn submit_lines(
    queue: &TaskQueue,
    mut reader: LineReader,
    name: Option<&str>,
    options: &TaskOptions,
    json: bool,
) -> Result<(), Failure> {
    let check = name.filter(|_| reader.is_keyed).map(|name| KeyCheck::new(queue, name));
    let check = OptionFuture::from(check).await;
    while !reader.is_at_end {
        let submitted = reader.lines_read;
        let read = spawn_blocking(move || (reader.read_part(), reader)).await;
        let part;
        (part, reader) = read.map_err(|error| Failure::System(error.to_string()))?;
        let after_submitted = |reason: String| match submitted {
            0 => Failure::System(reason),
            _ => Failure::System(format!("{reason}; the first {submitted} lines were submitted")),
        };
        let part = part.map_err(after_submitted)?;

        // Looking up every key would multiply the requests, so the first one stands for its part.
        if let Some(check) = &check
            && let Some((Some(key), _)) = reader.tasks(&part).next()
        {
            let checked = check.reject_key_of_app(key).await;
            checked.map_err(|failure| after_submitted(failure.to_string()))?;
        }
        let progress = Progress::counting("submitting jobs", Some(reader.lines_read));
        progress.add(submitted);
        let mut ids = String::new();
        let mut tasks = reader.tasks(&part).map(|(key, payload)| {
            (part.slice_ref(payload), key.into_iter().fold(options.clone(), TaskOptions::key))
        });
        let outcome = loop {
            let batch: Vec<_> = tasks.by_ref().take(TASKS_PER_CALL).collect();
            if batch.is_empty() {
                break Ok(());
            }
            let jobs = match queue.find_or_submit(batch).await {
                Ok(jobs) => jobs,
                Err(error) => break Err(Failure::from(error)),
            };
            ids.extend(jobs.iter().map(|job| submitted_line(job, reader.is_keyed, json)));
            progress.add(jobs.len());
            if let Some(check) = &check
                && let Err(failure) = check.reject_other_tasks(&jobs).await
            {
                break Err(failure);
            }
        };

        // Print the jobs that are known to exist, even if later ones have failed.
        print(&ids)?;
        outcome?;
    }
    Ok(())
}

/// A reader that splits standard input into parts that consist of valid lines.
#[derive(Clone, Copy, Debug)]
pub(super) struct LineReader {
    /// The maximum size of a payload, in bytes.
    limit: usize,
    /// Whether each line starts with an idempotency key and a tab.
    is_keyed: bool,
    /// Whether the jobs have a task name, so that their payloads are probably meant for an App.
    is_named: bool,
    lines_read: usize,
    is_at_end: bool,
}

impl LineReader {
    pub(super) fn new(limit: usize, is_keyed: bool, is_named: bool) -> LineReader {
        LineReader { limit, is_keyed, is_named, lines_read: 0, is_at_end: false }
    }

    /// Reads about [`PART_BYTES`] of lines, each of which ends with a newline in the result.
    fn read_part(&mut self) -> Result<Bytes, String> {
        let mut input = io::stdin().lock();
        let mut part = Vec::new();
        let first = self.lines_read + 1;
        let limit = self.limit;
        let max_line = BYTE_ORDER_MARK.len() + limit + if self.is_keyed { MAX_KEY + 1 } else { 0 };
        let mut follows_blank_line = false;
        while part.len() < PART_BYTES {
            let number = self.lines_read + 1;
            let too_large = || {
                format!(
                    "line {number}: the payload exceeds the limit of {limit} bytes; {RAISE_LIMIT}"
                )
            };
            let line =
                self.next_line(&mut input, max_line).map_err(|error| match error.kind() {
                    io::ErrorKind::FileTooLarge => too_large(),
                    _ => format!("cannot read standard input: {error}"),
                })?;
            let Some(line) = line else {
                self.is_at_end = true;
                break;
            };
            // Splitting UTF-16 at its line feeds would cut characters in half.
            if number == 1 && matches!(line[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
                return Err("line 1: the input is UTF-16; convert it to UTF-8".to_owned());
            }

            let payload = match self.split(&line) {
                Some((_, payload)) if !follows_blank_line => payload,
                // A blank line has no key, which is only an error if more input follows. It is not
                // counted, so that error names the blank line.
                None if is_blank(&line) => {
                    follows_blank_line = true;
                    continue;
                }
                _ => {
                    return Err(format!(
                        "line {number}: --keyed expects a key of 1 to {MAX_KEY} bytes of UTF-8, a \
                         tab and the payload"
                    ));
                }
            };
            if payload.len() > limit {
                return Err(too_large());
            }
            part.extend(line);
            part.push(b'\n');
            self.lines_read = number;
        }

        self.check_keys(&part, first)?;
        if self.is_named {
            self.warn_of_blank_payloads(&part, first);
        }
        Ok(part.into())
    }

    /// Reads a line like [`read_line`], and removes a byte order mark, which concatenated files can
    /// have on any line. Warns if the input seems to have other line ends.
    fn next_line(self, input: impl BufRead, limit: usize) -> io::Result<Option<Vec<u8>>> {
        let mut counted = input.take(u64::MAX);
        let Some(mut line) = read_line(&mut counted, limit)? else { return Ok(None) };
        let bytes_read = u64::MAX - counted.limit();
        let is_whole_input = self.lines_read == 0 && bytes_read == line.len() as u64;
        if (self.is_keyed || self.is_named) && is_whole_input && line.contains(&b'\r') {
            print_error(format_args!(
                "warning: the input has carriage returns but no line feed, so it is read as one \
                 line; end each line with a line feed"
            ));
        }
        if line.starts_with(BYTE_ORDER_MARK) {
            line.drain(..BYTE_ORDER_MARK.len());
            // An empty file can have a mark too.
            if bytes_read == BYTE_ORDER_MARK.len() as u64 {
                return Ok(None);
            }
        }
        Ok(Some(line))
    }

    /// Warns once if `part` has blank payloads. `first` is the number of its first line.
    ///
    /// Such lines are still submitted, because a plain worker can accept an empty payload.
    fn warn_of_blank_payloads(self, part: &[u8], first: usize) {
        let mut blank =
            (first..).zip(self.tasks(part)).filter(|(_, (_, payload))| is_blank(payload));
        let Some((number, _)) = blank.next() else { return };
        let lines = match blank.count() {
            0 => format!("line {number} has"),
            more => format!("line {number} and {more} more have"),
        };
        print_error(format_args!(
            "warning: {lines} a blank payload, which becomes a job that an App cannot run"
        ));
    }

    /// Fails if two payloads in `part` have the same key. `first` is the number of its first line.
    fn check_keys(self, part: &[u8], first: usize) -> Result<(), String> {
        let mut payloads = HashMap::new();
        for (number, (key, payload)) in (first..).zip(self.tasks(part)) {
            if let Some(key) = key
                && payloads.insert(key, payload).is_some_and(|earlier| earlier != payload)
            {
                return Err(format!("line {number}: the key {key:?} already has another payload"));
            }
        }
        Ok(())
    }

    /// Returns the key and the payload of each line in `part`.
    fn tasks(self, part: &[u8]) -> impl Iterator<Item = (Option<&str>, &[u8])> {
        let lines = part.split_inclusive(|byte| *byte == b'\n');
        lines.filter_map(move |line| self.split(line.strip_suffix(b"\n")?))
    }

    /// Splits a line into its key and its payload. Returns `None` if a key is missing or invalid.
    fn split(self, line: &[u8]) -> Option<(Option<&str>, &[u8])> {
        if !self.is_keyed {
            return Some((None, line));
        }
        let tab = line.iter().position(|byte| *byte == b'\t')?;
        let key = std::str::from_utf8(&line[..tab]).ok()?;
        (1..=MAX_KEY).contains(&key.len()).then(|| (Some(key), &line[tab + 1..]))
    }
}

fn is_blank(text: &[u8]) -> bool {
    text.trim_ascii().is_empty()
}
