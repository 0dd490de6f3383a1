//! The guard's end of the socket on which it gives a child of `pinfold work` notice of its kill.
//!
//! `lock::kill_notice` in the recipes has the other end, and describes the protocol.

use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::process::Command;

use pinfold_recipes::internal::{LEFT, LISTENING, NOTICE_VARIABLE};
use rustix::io::{FdFlags, fcntl_setfd};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

/// The value of [`NOTICE_VARIABLE`] with which a supervisor asks its guard for the socket.
///
/// On macOS, a supervisor starts whichever release is installed as its guard, so both releases of
/// an upgrade must understand this request.
pub(crate) const NOTICE_WANTED: &str = "wanted";

/// Each listener reads one byte of the notice. The rest is for those that begin to listen later.
const NOTICE: [u8; 1_024] = [0; _];

pub(super) struct NoticeSocket {
    socket: UnixStream,
    /// The end that the program inherits. It stays open, so that `socket` never reads EOF.
    _program_end: StdUnixStream,
    /// The number of listeners that have asked for the notice and have not answered it.
    listeners: usize,
    is_given: bool,
}

impl NoticeSocket {
    /// Creates the socket if the supervisor has asked for it, and names its other end in the
    /// environment of `program`.
    pub(super) fn if_wanted(program: &mut Command) -> io::Result<Option<NoticeSocket>> {
        if std::env::var_os(NOTICE_VARIABLE).is_none_or(|value| value != NOTICE_WANTED) {
            return Ok(None);
        }

        let (socket, program_end) = StdUnixStream::pair()?;
        fcntl_setfd(&program_end, FdFlags::empty())?;
        let inode = rustix::fs::fstat(&program_end)?.st_ino;
        program.env(NOTICE_VARIABLE, format!("{}:{inode}", program_end.as_raw_fd()));

        socket.set_nonblocking(true)?;
        let socket = UnixStream::from_std(socket)?;
        Ok(Some(NoticeSocket { socket, _program_end: program_end, listeners: 0, is_given: false }))
    }

    /// Notifies the listeners that they will be killed.
    pub(super) fn give(&mut self) {
        self.is_given = true;
        // If the write fails, the kill follows at the supervisor's time limit.
        let _ = rustix::io::write(&self.socket, &NOTICE);
    }

    /// Waits until the notice has been given, and all listeners have answered it. This method is
    /// cancel safe.
    pub(super) async fn answered(&mut self) {
        while !self.is_given || self.listeners > 0 {
            match self.socket.read_u8().await {
                Ok(LISTENING) => self.listeners += 1,
                Ok(LEFT) => self.listeners = self.listeners.saturating_sub(1),
                Ok(_) => {}
                Err(_) => std::future::pending().await,
            }
        }
    }
}
