//! Keeps Tokio usable in a forked child that has closed its descriptors, as daemons do.
//!
//! The first Tokio runtime of a process creates a socket pair for signal delivery, even if no
//! signal is ever handled. Tokio stores the descriptor number of the receiving end in a global, and
//! every later runtime duplicates that descriptor and reads from it. A forked child inherits the
//! number. If the child has closed the descriptor, no runtime can be built. If the child has reused
//! the number, the runtime would read the application's data.
//!
//! This module therefore creates the pair at a high number, which a child is unlikely to reuse. If
//! the descriptor is later closed, we open a substitute at the same number. The bindings never
//! handle signals through Tokio, so the substitute does not have to receive anything.

use std::io;
use std::iter::repeat_with;
use std::os::fd::{AsRawFd, IntoRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixDatagram;
use std::sync::Mutex;

use pinfold_system::internal::lock;
use rustix::fs::{FileType, stat};
use rustix::io::{Errno, fcntl_dupfd_cloexec};
use rustix::process::{Resource, getrlimit};
use tokio::runtime::Builder;

use crate::fork::{descriptor_status, without_forks};

/// The usual lowest descriptor number for the pair.
const FLOOR: RawFd = 512;

/// The lowest descriptor number for the pair in a Linux process that has several threads. Linux
/// needs many milliseconds to grow the descriptor table of such a process beyond its initial 64
/// entries.
const THREADED_FLOOR: RawFd = 40;

/// The number of descriptors that the first runtime opens.
const RUNTIME_DESCRIPTORS: usize = 6;

/// The number of descriptors to examine after building a runtime.
const CANDIDATES: usize = 2 * RUNTIME_DESCRIPTORS;

/// The receiving end of the pair. It is only locked while forks are prevented.
static RECEIVER: Mutex<Option<OpenSocket>> = Mutex::new(None);

/// A descriptor number and the socket that it referred to when it was examined.
#[derive(Clone, Copy, PartialEq, Eq)]
struct OpenSocket {
    number: RawFd,
    inode: u64,
}

impl OpenSocket {
    /// Returns `None` if the descriptor is closed or is not a socket.
    fn at(number: RawFd) -> Option<OpenSocket> {
        let status = descriptor_status(number)?;
        let is_socket = FileType::from_raw_mode(status.st_mode) == FileType::Socket;
        is_socket.then_some(OpenSocket { number, inode: status.st_ino })
    }

    fn is_unchanged(self) -> bool {
        OpenSocket::at(self.number) == Some(self)
    }
}

/// Ensures that Tokio's signal descriptor is valid. Call this function before building a runtime.
///
/// # Errors
///
/// Fails if no descriptor is available, or if the application has reused the descriptor's number.
pub(crate) fn prepare() -> io::Result<()> {
    // Tokio takes a global lock while it creates the pair. If the process forked at that moment,
    // the lock would stay locked in the child.
    without_forks(|| {
        let mut receiver = lock(&RECEIVER);
        *receiver = match *receiver {
            None => create()?,
            Some(known) if known.is_unchanged() => Some(known),
            Some(known) => substitute(known.number)?,
        };
        Ok(())
    })
}

/// Makes Tokio create the pair, and returns the receiving end. Returns `None` if the application's
/// own use of Tokio has already created it.
fn create() -> io::Result<Option<OpenSocket>> {
    // A new descriptor always gets the lowest free number, so occupy the numbers below the floor.
    let placeholder = OwnedFd::from(io::pipe()?.0);
    let floor = floor();
    let duplicates = || repeat_with(|| placeholder.try_clone()).map_while(Result::ok);
    let mut occupied: Vec<OwnedFd> = duplicates().take_while(|fd| fd.as_raw_fd() < floor).collect();
    let mut free: Vec<OwnedFd> = duplicates().take(CANDIDATES).collect();
    // If the high numbers are in use, lower ones must do. Tokio panics if it cannot open the pair.
    while free.len() < RUNTIME_DESCRIPTORS {
        free.push(occupied.pop().ok_or(Errno::MFILE)?);
    }
    let candidates: Vec<RawFd> = free.iter().map(AsRawFd::as_raw_fd).collect();
    drop(free);

    let runtime = Builder::new_current_thread().enable_io().build()?;
    let sockets: Vec<OpenSocket> = candidates.into_iter().filter_map(OpenSocket::at).collect();
    drop(runtime);
    // The receiving end is the socket of which the runtime held a duplicate.
    let (open, closed): (Vec<OpenSocket>, Vec<OpenSocket>) =
        sockets.into_iter().partition(|socket| socket.is_unchanged());
    Ok(open.into_iter().find(|socket| closed.iter().any(|other| other.inode == socket.inode)))
}

/// Returns the lowest descriptor number for the pair, leaving half of the allowed numbers free.
fn floor() -> RawFd {
    // On Linux, the directory has one subdirectory for each thread, and two links of its own.
    let is_growth_slow = stat("/proc/self/task").is_ok_and(|status| status.st_nlink != 3);
    let limit = getrlimit(Resource::Nofile).current.and_then(|limit| RawFd::try_from(limit).ok());
    let floor = if is_growth_slow { THREADED_FLOOR } else { FLOOR };
    floor.min(limit.unwrap_or(RawFd::MAX) / 2)
}

/// Opens a socket that never becomes readable as the descriptor `number`, and leaves it open.
fn substitute(number: RawFd) -> io::Result<Option<OpenSocket>> {
    let mut socket = OwnedFd::from(UnixDatagram::unbound()?);
    if socket.as_raw_fd() != number {
        // Unlike `dup2`, this call never replaces an open descriptor.
        socket = fcntl_dupfd_cloexec(&socket, number)?;
    }
    if socket.as_raw_fd() != number {
        return Err(io::Error::other(format!(
            "the program has closed and reused the library's descriptor {number}; \
             keep that descriptor open, or create a client before opening so many others"
        )));
    }
    Ok(OpenSocket::at(socket.into_raw_fd()))
}
