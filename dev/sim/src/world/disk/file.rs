//! An open file of a simulated disk.

use std::io;
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use pinfold_storage::File;
use tokio::time::{Instant, Sleep, sleep};

use super::{Change, SimDisk};

#[derive(Debug)]
pub(super) struct SimFile {
    pub(super) disk: SimDisk,
    pub(super) inode: usize,
    pub(super) mount: u64,
    pub(super) background: Mutex<Option<BackgroundSync>>,
}

/// A sync that is running on a slow disk.
#[derive(Debug)]
pub(super) struct BackgroundSync {
    end: Pin<Box<Sleep>>,
    duration: Duration,
    /// The number of unsynced changes at its start. It leaves all later changes unsynced.
    changes: usize,
}

impl SimFile {
    fn background(&self) -> MutexGuard<'_, Option<BackgroundSync>> {
        self.background.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the first `changes` unsynced changes durable.
    fn finish_sync(&self, changes: usize) -> io::Result<()> {
        let mut inner = self.disk.inner();
        inner.begin_change(self.mount)?;
        if inner.sync_fails() {
            // A failed sync can persist part of the data. The operating system marks the remaining
            // data as clean, so a later sync does not write that data either.
            let mut random = inner.random.clone();
            inner.inodes[self.inode].tear(&mut random);
            inner.random = random;
            return Err(io::Error::other("simulated failure of a sync"));
        }
        let defect = inner.defect;
        let inode = &mut inner.inodes[self.inode];
        let later = inode.pending.split_off(changes.min(inode.pending.len()));
        inode.sync(defect);
        inode.pending.extend(later);
        Ok(())
    }

    fn change(&self, change: Change) -> io::Result<()> {
        let mut inner = self.disk.inner();
        let size = inner.inodes[self.inode].current.len();
        let grows = match &change {
            Change::Write(offset, bytes) => offset + bytes.len() > size,
            Change::Size(wanted) => *wanted > size,
        };
        if grows {
            inner.check_space()?;
        }
        let result = inner.begin_change(self.mount);
        let inode = &mut inner.inodes[self.inode];
        match (result, change) {
            (Ok(()), change) => {
                inode.change(change);
                Ok(())
            }
            (Err(error), Change::Write(offset, mut bytes)) => {
                if inner.mount == self.mount {
                    let part = inner.random.below(bytes.len() as u64 + 1) as usize;
                    bytes.truncate(part);
                    inner.inodes[self.inode].change(Change::Write(offset, bytes));
                }
                Err(error)
            }
            (Err(error), Change::Size(_)) => Err(error),
        }
    }
}

impl File for SimFile {
    fn size(&self) -> io::Result<u64> {
        let inner = self.disk.inner();
        inner.check_mounted(self.mount)?;
        Ok(inner.inodes[self.inode].current.len() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let inner = self.disk.inner();
        inner.check_mounted(self.mount)?;
        let current = &inner.inodes[self.inode].current;
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        let found = from.checked_add(buffer.len()).and_then(|end| current.get(from..end));
        buffer.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.change(Change::Write(offset as usize, bytes.to_vec()))
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        if self.size()? >= size { Ok(()) } else { self.change(Change::Size(size as usize)) }
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        self.change(Change::Size(size as usize))
    }

    fn begin_sync(&self) {
        let inner = self.disk.inner();
        let duration = Duration::from_millis(inner.next_sync_ms());
        if !duration.is_zero() {
            let (end, changes) =
                (Box::pin(sleep(duration)), inner.inodes[self.inode].pending.len());
            *self.background() = Some(BackgroundSync { end, duration, changes });
        }
    }

    fn poll_sync(&self, context: &mut Context<'_>) -> Poll<io::Result<Duration>> {
        if let Some(running) = &mut *self.background() {
            ready!(running.end.as_mut().poll(context));
        }
        let ended = self.background().take();
        Poll::Ready(match ended {
            Some(ended) => self.finish_sync(ended.changes).map(|()| ended.duration),
            None => self.sync(),
        })
    }

    fn sync(&self) -> io::Result<Duration> {
        let mut inner = self.disk.inner();
        let changes = inner.inodes[self.inode].pending.len();
        let running = self.background().take();
        if let Some(running) = &running {
            inner.block_for((running.end.deadline() - Instant::now()).as_millis() as u64);
        }
        let duration = match running {
            Some(running) if running.changes >= changes => running.duration,
            _ => {
                let sync_ms = inner.next_sync_ms();
                inner.block_for(sync_ms);
                Duration::from_millis(sync_ms)
            }
        };
        drop(inner);
        self.finish_sync(changes).map(|()| duration)
    }
}
