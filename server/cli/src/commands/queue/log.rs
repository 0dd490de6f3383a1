//! Forwards a job's standard error to pinfold's standard error while the job runs.

use pinfold_recipes::JobId;
use pinfold_recipes::internal::json_suffix;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::task::spawn_blocking;

use crate::output::forward_stderr;

/// The maximum number of bytes to keep from the end of standard error. These bytes become the
/// job's failure reason. The limit ensures that the reason and the exit status fit into a dead
/// letter.
const MAX_REASON_BYTES: usize = 4_000;
/// The maximum size of an atomic pipe write, in bytes. A larger write could interleave with the
/// output of other processes. We therefore split lines that exceed this size.
const ATOMIC_WRITE_BYTES: usize = 4_096;
/// The size of the read buffer in bytes, which matches the capacity of a pipe.
const BUFFER_BYTES: usize = 65_536;

/// A forwarder that prefixes each line with the job ID and keeps the tail of the output.
pub(super) struct Log {
    prefix: Vec<u8>,
    last: Vec<u8>,
}

impl Log {
    pub(super) fn new(job: &JobId) -> Log {
        Log { prefix: format!("{job}: ").into_bytes(), last: Vec::new() }
    }

    /// Copies `log` to pinfold's standard error until EOF, then returns the tail of the output.
    pub(super) async fn forward(mut self, mut log: impl AsyncRead + Unpin) -> String {
        let mut buffer = Vec::with_capacity(BUFFER_BYTES);
        loop {
            let mut rest = (&mut log).take((BUFFER_BYTES - buffer.len()) as u64);
            // Treat a read error as EOF.
            let read = rest.read_buf(&mut buffer).await.unwrap_or_default();
            let complete = match buffer.iter().rposition(|byte| *byte == b'\n') {
                Some(end) => end + 1,
                None if read == 0 || buffer.len() >= ATOMIC_WRITE_BYTES => buffer.len(),
                None => continue,
            };
            let chunks = self.prefix_lines(&buffer[..complete]);
            // Write on a blocking thread, because a slow reader must not stall the session. We
            // ignore write errors, so the program keeps running even if the reader of our standard
            // error has exited.
            let written =
                spawn_blocking(move || chunks.iter().try_for_each(|chunk| forward_stderr(chunk)));
            let _ = written.await;
            self.last.extend(buffer.drain(..complete));
            let excess = self.last.len().saturating_sub(MAX_REASON_BYTES);
            self.last.drain(..excess);
            if read == 0 && buffer.is_empty() {
                let tail = String::from_utf8_lossy(&self.last);
                return json_suffix(tail.trim(), MAX_REASON_BYTES).to_owned();
            }
        }
    }

    /// Prefixes each line with the job ID and groups the lines into chunks that can be written
    /// atomically.
    fn prefix_lines(&self, lines: &[u8]) -> Vec<Vec<u8>> {
        let max_piece = ATOMIC_WRITE_BYTES - self.prefix.len() - 1;
        let mut chunks = vec![Vec::with_capacity(ATOMIC_WRITE_BYTES)];
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            let line = line.strip_suffix(b"\n").unwrap_or(line);
            // `max(1)` ensures that an empty line is forwarded too.
            for start in (0..line.len().max(1)).step_by(max_piece) {
                let piece = &line[start..line.len().min(start + max_piece)];
                let length = self.prefix.len() + piece.len() + 1;
                if chunks.last().is_some_and(|chunk| chunk.len() + length > ATOMIC_WRITE_BYTES) {
                    chunks.push(Vec::with_capacity(ATOMIC_WRITE_BYTES));
                }
                if let Some(chunk) = chunks.last_mut() {
                    chunk.extend_from_slice(&self.prefix);
                    chunk.extend_from_slice(piece);
                    chunk.push(b'\n');
                }
            }
        }
        chunks
    }
}
