//! Distributed mutexes and read-write locks.
//!
//! ```text
//! <path>/<guid>-write-<seq>   ephemeral sequential; requests exclusive access
//! <path>/<guid>-read-<seq>    ephemeral sequential; requests shared access
//! ```
//!
//! The locks are fair. A reader waits for the last writer ahead of it in the queue, and a writer
//! waits for its immediate predecessor. A [`Lock`] behaves like the write side of a
//! [`ReadWriteLock`], so both can use the same path. The fencing token is the czxid of the holder's
//! znode.

use bytes::Bytes;
use pinfold_client::{Client, Error};

use crate::lock::hold::Hold;
use crate::lock::lock_queue::{LockQueue, Participant};
use crate::lock::naming::{self, Mode};

/// The naming scheme for a lock's znodes. All programs that share a lock must use the same scheme.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LockLayout {
    /// Pinfold's native naming scheme.
    #[default]
    Pinfold,
    /// Compatible with Curator's `InterProcessMutex` and `InterProcessReadWriteLock`.
    ///
    /// **Warning:** use the matching lock type in Curator. Pair [`Lock`] with `InterProcessMutex`,
    /// and pair [`ReadWriteLock`] with `InterProcessReadWriteLock`. If the types do not match,
    /// Curator can acquire the lock while a Pinfold client holds it.
    Curator,
    /// Compatible with kazoo's `Lock`, `ReadLock` and `WriteLock`.
    Kazoo,
}

/// A distributed mutex, shared by all clients that use the same path. Clients acquire it in the
/// order in which they asked for it.
///
/// The lock is not reentrant. A holder that tries to acquire it again deadlocks.
#[derive(Clone, Debug)]
pub struct Lock(LockQueue);

impl Lock {
    /// Creates a handle to the lock at `path`. The znode is created when the lock is first
    /// acquired.
    pub fn new(client: Client, path: &str) -> Lock {
        Lock(LockQueue::new(client, path, naming::LOCK))
    }

    /// Creates a lock that only orders the calls of a recipe, and protects no application's data.
    pub(crate) fn for_ordering(client: Client, path: &str) -> Lock {
        Lock(LockQueue { binds_writes: false, ..LockQueue::new(client, path, naming::LOCK) })
    }

    /// Sets the naming scheme, so that the lock can be shared with programs that use another
    /// library.
    #[must_use]
    pub fn with_layout(self, layout: LockLayout) -> Lock {
        let naming = match layout {
            LockLayout::Pinfold => naming::LOCK,
            LockLayout::Curator => naming::CURATOR_MUTEX,
            LockLayout::Kazoo => naming::KAZOO,
        };
        Lock(LockQueue { naming, ..self.0 })
    }

    /// Sets whether the lock's znode is deleted when no client holds the lock or waits for it. The
    /// default is `false`. Use this for locks on many short-lived names, such as one per order.
    ///
    /// The last client to leave deletes the znode, but not its ancestors. If that client crashes,
    /// the server deletes the znode later, because it is created as a container. Fencing tokens
    /// keep growing.
    #[must_use]
    pub fn remove_when_empty(self, removes_when_empty: bool) -> Lock {
        Lock(LockQueue { removes_when_empty, ..self.0 })
    }

    /// Acquires the lock, waiting without a time limit.
    ///
    /// Other clients can read `data` through [`Lock::participants`]. If the connection drops, the
    /// call waits for it to recover. Dropping the future leaves the queue, so you can limit the
    /// wait with `tokio::time::timeout`.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if another layout or recipe is using the path. Also fails if the
    /// server rejects a request, for example because the ACL denies access.
    ///
    /// Returns the session's error if the session ends, in which case you can try again in a new
    /// session.
    pub async fn acquire(&self, data: Bytes) -> Result<Hold, Error> {
        self.0.acquire(Mode::Exclusive, data).await
    }

    /// Tries to acquire the lock without waiting. Returns `None` if another client holds it or is
    /// waiting for it.
    ///
    /// # Errors
    /// Returns the same errors as [`Lock::acquire`].
    pub async fn try_acquire(&self, data: Bytes) -> Result<Option<Hold>, Error> {
        self.0.try_acquire(Mode::Exclusive, data).await
    }

    /// Returns the lock holder followed by the waiting clients, in queue order.
    ///
    /// # Errors
    /// Returns an error if the connection drops, the session ends or the ACL denies the read.
    pub async fn participants(&self) -> Result<Vec<Participant>, Error> {
        self.0.participants().await
    }
}

/// A distributed lock that allows either many readers or one writer at a time. Requests are granted
/// in the order in which they arrive.
#[derive(Clone, Debug)]
pub struct ReadWriteLock(LockQueue);

impl ReadWriteLock {
    /// Creates a handle to the lock at `path`. The znode is created when the lock is first
    /// acquired.
    pub fn new(client: Client, path: &str) -> ReadWriteLock {
        ReadWriteLock(LockQueue::new(client, path, naming::LOCK))
    }

    /// Sets the naming scheme, so that the lock can be shared with programs that use another
    /// library.
    #[must_use]
    pub fn with_layout(self, layout: LockLayout) -> ReadWriteLock {
        let naming = match layout {
            LockLayout::Pinfold => naming::LOCK,
            LockLayout::Curator => naming::CURATOR_READ_WRITE,
            LockLayout::Kazoo => naming::KAZOO,
        };
        ReadWriteLock(LockQueue { naming, ..self.0 })
    }

    /// Sets whether the lock's znode is deleted when no client holds the lock or waits for it. See
    /// [`Lock::remove_when_empty`].
    #[must_use]
    pub fn remove_when_empty(self, removes_when_empty: bool) -> ReadWriteLock {
        ReadWriteLock(LockQueue { removes_when_empty, ..self.0 })
    }

    /// Acquires the lock for reading, after all writers ahead in the queue. See [`Lock::acquire`]
    /// for details.
    ///
    /// # Errors
    /// Returns the same errors as [`Lock::acquire`].
    pub async fn read(&self, data: Bytes) -> Result<Hold, Error> {
        self.0.acquire(Mode::Shared, data).await
    }

    /// Acquires the lock for writing, after all readers and writers ahead in the queue. See
    /// [`Lock::acquire`] for details.
    ///
    /// # Errors
    /// Returns the same errors as [`Lock::acquire`].
    pub async fn write(&self, data: Bytes) -> Result<Hold, Error> {
        self.0.acquire(Mode::Exclusive, data).await
    }

    /// Tries to acquire the lock for reading without waiting. Returns `None` if a writer holds it
    /// or is waiting for it.
    ///
    /// # Errors
    /// Returns the same errors as [`Lock::acquire`].
    pub async fn try_read(&self, data: Bytes) -> Result<Option<Hold>, Error> {
        self.0.try_acquire(Mode::Shared, data).await
    }

    /// Tries to acquire the lock for writing without waiting. Returns `None` if another client
    /// holds it or is waiting for it.
    ///
    /// # Errors
    /// Returns the same errors as [`Lock::acquire`].
    pub async fn try_write(&self, data: Bytes) -> Result<Option<Hold>, Error> {
        self.0.try_acquire(Mode::Exclusive, data).await
    }

    /// Returns the lock holders followed by the waiting clients, in queue order.
    ///
    /// # Errors
    /// Returns an error if the connection drops, the session ends or the ACL denies the read.
    pub async fn participants(&self) -> Result<Vec<Participant>, Error> {
        self.0.participants().await
    }
}
