//! A distributed semaphore that grants a fixed number of permits in order of arrival.
//!
//! ```text
//! <path>                      persistent; holds the number of permits as a decimal string
//! <path>/<guid>-lease-<seq>   ephemeral sequential; its data is rewritten when it gets a permit
//! ```
//!
//! The first waiter watches the children of `<path>`, and every other waiter watches its
//! predecessor. When a waiter gets a permit, it rewrites its own znode to notify the next waiter.
//! Releasing a permit therefore wakes only one waiter. The waiters also poll, so that a waiter that
//! has crashed ties up only its own permit.

use bytes::Bytes;
use pinfold_client::{Client, Error};

use crate::base::session::invalid_argument;
use crate::lock::hold::Hold;
use crate::lock::lock_queue::{LockQueue, Participant};
use crate::lock::naming::{self, Mode};

/// A distributed counting semaphore, shared by all clients that use the same path.
#[derive(Clone, Debug)]
pub struct Semaphore(LockQueue);

impl Semaphore {
    /// Creates a handle to a semaphore with this number of `permits` at `path`.
    ///
    /// All clients must use the same number of permits. The znode is created when a permit is first
    /// acquired.
    pub fn new(client: Client, path: &str, permits: u32) -> Semaphore {
        let queue = LockQueue::new(client, path, naming::SEMAPHORE);
        Semaphore(LockQueue { permits: Some(permits as usize), ..queue })
    }

    /// Sets whether the semaphore's znode is deleted when no client holds or awaits a permit. The
    /// stored number of permits is deleted with it. See [`crate::Lock::remove_when_empty`].
    #[must_use]
    pub fn remove_when_empty(self, removes_when_empty: bool) -> Semaphore {
        Semaphore(LockQueue { removes_when_empty, ..self.0 })
    }

    /// Acquires one permit, waiting without a time limit.
    ///
    /// Other clients can read `data` through [`Semaphore::participants`]. If the connection drops,
    /// the call waits for it to recover. Dropping the future leaves the queue.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the number of permits is 0 or differs from the number stored
    /// in the semaphore's znode. Also fails if the session ends or the server rejects a request.
    pub async fn acquire(&self, data: Bytes) -> Result<Hold, Error> {
        self.require_permits()?;
        self.0.acquire(Mode::Exclusive, data).await
    }

    /// Tries to acquire a permit without waiting. Returns `None` if no permit is available.
    ///
    /// # Errors
    /// Returns the same errors as [`Semaphore::acquire`].
    pub async fn try_acquire(&self, data: Bytes) -> Result<Option<Hold>, Error> {
        self.require_permits()?;
        self.0.try_acquire(Mode::Exclusive, data).await
    }

    /// Returns the permit holders followed by the waiting clients, in queue order.
    ///
    /// # Errors
    /// Returns an error if the connection drops, the session ends or the ACL denies the read.
    pub async fn participants(&self) -> Result<Vec<Participant>, Error> {
        self.0.participants().await
    }

    fn require_permits(&self) -> Result<(), Error> {
        match self.0.permits {
            Some(0) => Err(invalid_argument("a semaphore needs at least one permit")),
            _ => Ok(()),
        }
    }
}
