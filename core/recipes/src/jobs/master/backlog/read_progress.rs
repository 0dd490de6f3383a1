//! Tracks up to which generation a backlog has read all of its jobs.
//!
//! Retention must not delete a result before the master has read the jobs that may need it, and a
//! master reads the priorities before it starts to assign. A busy backlog always has unread jobs,
//! so it advances in rounds: each waits for the jobs that were unread when it began.

/// The progress of a backlog's reads, in generations.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReadProgress {
    newest: u32,
    /// No job of this or an earlier generation is unread.
    read: u32,
}

impl ReadProgress {
    /// Returns `true` if all jobs that were known at the time of `earlier` have been read.
    pub(crate) fn has_read(self, earlier: ReadProgress) -> bool {
        is_at_most(earlier.newest, self.read)
    }
}

/// Compares two generations, which wrap around.
fn is_at_most(generation: u32, limit: u32) -> bool {
    limit.wrapping_sub(generation) < 1 << 31
}

/// Counts the jobs that wait for their first read.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    unread: usize,
    /// The newest generation that the current round waits for.
    target: u32,
    /// The number of unread jobs up to `target`.
    remaining: usize,
    read: u32,
}

impl Rounds {
    pub(super) fn unread(&self) -> usize {
        self.unread
    }

    pub(super) fn on_added(&mut self) {
        self.unread += 1;
    }

    pub(super) fn on_read(&mut self, generation: u32) {
        self.unread -= 1;
        self.remaining = self.remaining.saturating_sub(is_at_most(generation, self.target).into());
    }

    /// Begins a new round if the current one has ended. `newest` is the latest generation.
    pub(super) fn advance(&mut self, newest: u32) -> ReadProgress {
        if self.remaining == 0 {
            self.read = if self.unread == 0 { newest } else { self.target };
            self.target = newest;
            self.remaining = self.unread;
        }
        ReadProgress { newest, read: self.read }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_advances_although_a_job_is_always_unread() {
        let mut rounds = Rounds::default();
        rounds.on_added();
        let first = rounds.advance(1);
        rounds.on_added();
        assert!(!rounds.advance(2).has_read(first));
        rounds.on_read(1);
        let second = rounds.advance(2);
        assert!(second.has_read(first) && !second.has_read(second));
        rounds.on_read(2);
        assert!(rounds.advance(2).has_read(second));
    }
}
