//! Takes the waits of a process out of their queues when `pinfold work` is about to kill it.
//!
//! The place of a killed waiter would remain for a session timeout. Later jobs would time out
//! behind it, be killed in turn, and leave more places.
//!
//! The notice is final, so a wait that has left never completes. A handler could ignore an error,
//! retry, or take it for fatal. Holds are not released, because their holders can still write.
//!
//! # Protocol
//!
//! The child's guard gives the notice on a socket of its own, so that a native thread can serve it
//! while the application is blocked. A process that wants the notice writes [`LISTENING`], and
//! reads one byte. It answers that byte with [`LEFT`]. A child that takes no lock writes nothing
//! and is killed without delay.

use std::future::pending;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use pinfold_system::duplicate_inherited_socket;
use pinfold_system::internal::spawn_without_signals;
use tokio::sync::watch;

use crate::base::work_child::is_in_child_group;

/// The variable that holds `DESCRIPTOR:INODE` of the socket on which a child gets its notice.
pub const NOTICE_VARIABLE: &str = "PINFOLD_WORK_NOTICE";

/// The byte with which a process asks for the notice of its kill.
pub const LISTENING: u8 = b'+';

/// The byte with which a process reports that it no longer waits in any lock's queue.
pub const LEFT: u8 = b'-';

/// The listener of this process, or of the one from which it was forked. A mutex could stay locked
/// in a forked process.
static LISTENER: ArcSwapOption<Listener> = ArcSwapOption::const_empty();

enum Listener {
    /// The process has no guard that gives notice, and so neither have its forks.
    Absent,
    /// A thread of this process sets the flag, and answers once the flag has no receivers.
    Started { process: u32, has_notice: watch::Sender<bool> },
}

impl Listener {
    /// Starts a thread that waits for the notice, or returns `None` if no notice can arrive.
    fn start() -> Option<Listener> {
        let mut socket = inherited_socket()?;
        socket.write_all(&[LISTENING]).ok()?;

        let has_notice = watch::Sender::new(false);
        let sender = has_notice.clone();
        let answer = move || {
            // The read and the write only fail if the guard has gone.
            if socket.read_exact(&mut [0]).is_ok() {
                sender.send_replace(true);
                futures::executor::block_on(sender.closed());
                drop(socket.write_all(&[LEFT]));
            }
        };
        spawn_without_signals("pinfold-notice", answer).ok()?;
        Some(Listener::Started { process: process::id(), has_notice })
    }

    /// Returns `true` if the listener's thread has stayed behind in a fork's parent.
    fn is_inherited(&self) -> bool {
        matches!(self, Listener::Started { process, .. } if *process != process::id())
    }

    fn delay_kill(&self) -> Option<KillDelay> {
        match self {
            Listener::Absent => None,
            Listener::Started { has_notice, .. } => Some(KillDelay(has_notice.subscribe())),
        }
    }
}

fn inherited_socket() -> Option<UnixStream> {
    let variable = std::env::var(NOTICE_VARIABLE).ok()?;
    let (descriptor, inode) = variable.split_once(':')?;

    // A daemon that has left the child's process group can survive the kill on macOS, and its waits
    // would then hang for ever.
    if !is_in_child_group() {
        return None;
    }
    duplicate_inherited_socket(descriptor.parse().ok()?, inode.parse().ok()?)
}

/// Delays the answer to a notice, and so the kill, until it is dropped. A waiter keeps one for as
/// long as it may have a place in a queue.
#[derive(Debug)]
pub(crate) struct KillDelay(watch::Receiver<bool>);

impl KillDelay {
    /// Returns a delay, or `None` outside `pinfold work`. The first call starts the listener.
    pub(crate) fn begin() -> Option<KillDelay> {
        if let Some(listener) = &*LISTENER.load()
            && !listener.is_inherited()
        {
            return listener.delay_kill();
        }

        // If two threads get here at once, each starts a listener, and the guard waits for both.
        let listener = Arc::new(Listener::start().unwrap_or(Listener::Absent));
        LISTENER.store(Some(Arc::clone(&listener)));
        listener.delay_kill()
    }
}

/// Runs the future of `wait`, which must leave its queue when it is dropped. After the notice, this
/// drops that future or never polls it, and stays pending.
///
/// A future that was passed by value would take up its size twice.
pub(crate) async fn until_kill_notice<F: Future>(wait: impl FnOnce() -> F) -> F::Output {
    tokio::select! {
        biased;
        () = wait_for_notice() => {}
        output = wait() => return output,
    }
    pending().await
}

async fn wait_for_notice() {
    let Some(KillDelay(mut has_notice)) = KillDelay::begin() else { return pending().await };
    // This only fails for a listener that has been replaced, and whose guard has gone.
    if has_notice.wait_for(|has_notice| *has_notice).await.is_err() {
        pending().await
    }
}
