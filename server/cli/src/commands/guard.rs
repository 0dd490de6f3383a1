//! The guard process, which kills a program and all its descendants if pinfold dies or stalls.
//!
//! ```text
//! pinfold ── guard ── program ── descendants
//!    └─socket──┘
//! ```
//!
//! The guard is the program's parent. It runs in its own process group, so it survives when
//! pinfold's group is killed. On Linux it is also a subreaper and adopts orphaned descendants,
//! which lets it find daemons that have started their own session. See [`orphans`].
//!
//! # Protocol
//!
//! pinfold first sends the program's three standard streams over the socket. It then periodically
//! sends an eight-byte deadline, in milliseconds on the shared monotonic clock. The guard kills the
//! program if the deadline passes without being extended, so a suspended pinfold cannot leave it
//! running. The value [`DETACH`] makes the guard exit without killing anything. EOF without that
//! value means that pinfold has died.
//!
//! The value [`GIVE_NOTICE`] makes the guard kill the program once the program's waits have left
//! the queues of their locks. See [`NoticeSocket`]. The guard has no time limit of its own for
//! that, but a deadline or EOF still kills the program at once.
//!
//! The guard sends four-byte messages. The first is the program's process ID. Each later message is
//! a wait(2) status, sent when the program stops or exits.

use std::ffi::OsString;
use std::io::{IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use clap::Args;
use futures::future::OptionFuture;
use pinfold_system::{descendants, monotonic_time};
use rustix::cmsg_space;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use rustix::process::{Pid, Signal, WaitOptions, getpid};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, MissedTickBehavior};

use super::Failure;
use super::child::self_exe;
use super::notice::NoticeSocket;
use super::orphans::{self, HAS_KERNEL_SUPPORT, Lineage, UPDATE_INTERVAL, Watchdog};
use super::signals::{FORWARDED_SIGNALS, Signals};

/// The standard input, output and error of a program.
pub(crate) type Streams = [OwnedFd; 3];

/// How long to keep trying to kill descendants. A process can outlast this timeout for two reasons:
/// the guard lacks permission to kill it, or it is blocked on an unresponsive device.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);
/// The initial delay between checks for surviving descendants. It grows after each check.
const INITIAL_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Arguments of the hidden `guard` command.
#[derive(Debug, Args)]
pub(crate) struct Guard {
    /// Gives the program to run and its arguments.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
    program: Vec<OsString>,
}

/// Starts the program, reports its status to pinfold, and kills it if pinfold dies or stalls.
pub(crate) async fn guard(arguments: &Guard) -> Result<u8, Failure> {
    let failed = |error: std::io::Error| Failure::System(format!("guard process failed: {error}"));
    let socket = UnixStream::from(std::io::stdin().as_fd().try_clone_to_owned().map_err(failed)?);
    let streams = receive(&socket).map_err(failed)?;
    socket.set_nonblocking(true).map_err(failed)?;
    let mut pinfold = tokio::net::UnixStream::from_std(socket).map_err(failed)?;
    orphans::adopt_orphans();
    // Catch these signals so that they do not terminate the guard. We forward each signal to the
    // program, because the sender presumably meant to signal the program.
    let mut signals = Signals::listen(&FORWARDED_SIGNALS)?;
    let mut child_events = signal(SignalKind::child()).map_err(failed)?;
    let (program, mut notice) = start(arguments, streams).map_err(failed)?;
    let mut lineage = Lineage::of(program);
    let mut watchdog = match (!HAS_KERNEL_SUPPORT).then(|| Watchdog::start(program)).transpose() {
        Ok(watchdog) => watchdog,
        Err(error) => {
            lineage.kill();
            return Err(failed(error));
        }
    };
    let mut updates = tokio::time::interval(UPDATE_INTERVAL);
    updates.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut sent = pinfold.write_all(&program.as_raw_nonzero().get().to_ne_bytes()).await;
    let mut deadline = None;
    while sent.is_ok() {
        let mut message = [0; 8];
        tokio::select! {
            biased;
            read = pinfold.read_exact(&mut message) => match (read, u64::from_ne_bytes(message)) {
                (Ok(_), DETACH) => {
                    if let Some(watchdog) = &mut watchdog {
                        watchdog.dismiss();
                    }
                    return Ok(0);
                }
                (Ok(_), GIVE_NOTICE) => notice.iter_mut().for_each(NoticeSocket::give),
                (Ok(_), ms) => deadline = Some(Duration::from_millis(ms)),
                (Err(_), _) => break,
            },
            _ = child_events.recv() => {
                while let Ok(Some((id, status))) =
                    rustix::process::wait(WaitOptions::NOHANG | WaitOptions::UNTRACED)
                {
                    if id == program {
                        sent = pinfold.write_all(&status.as_raw().to_ne_bytes()).await;
                    }
                }
            }
            signal = signals.next() => {
                let _ = rustix::process::kill_process_group(program, signal);
            }
            () = sleep_until(deadline) => break,
            Some(()) = OptionFuture::from(notice.as_mut().map(NoticeSocket::answered)) => break,
            _ = updates.tick(), if !HAS_KERNEL_SUPPORT => lineage.update(),
        }
    }
    lineage.kill();
    kill_descendants(&[]).await;
    Ok(0)
}

/// The message that makes the guard exit without killing the remaining processes.
pub(crate) const DETACH: u64 = 0;
/// The message that makes the guard give the program notice, and kill it once it has answered. No
/// real deadline has this value.
pub(crate) const GIVE_NOTICE: u64 = u64::MAX - 1;

/// Sleeps until `deadline` on the monotonic clock, or forever if it is `None`.
async fn sleep_until(deadline: Option<Duration>) {
    match deadline {
        Some(deadline) => tokio::time::sleep(deadline.saturating_sub(monotonic_time())).await,
        None => std::future::pending().await,
    }
}

/// Spawns the program in a new process group. Returns its process ID, and the socket for its notice
/// if it has one.
fn start(arguments: &Guard, streams: Streams) -> std::io::Result<(Pid, Option<NoticeSocket>)> {
    let [stdin, stdout, stderr] = streams;
    let mut command = Command::new(self_exe()?);
    command.arg("guarded").arg(std::process::id().to_string()).arg("--").args(&arguments.program);
    command.stdin(stdin).stdout(stdout).stderr(stderr).process_group(0);
    let notice = NoticeSocket::if_wanted(&mut command)?;

    let id = command.spawn()?.id();
    let id = i32::try_from(id).ok().and_then(Pid::from_raw);
    let id = id.ok_or_else(|| std::io::Error::other("the program has an invalid process ID"))?;
    Ok((id, notice))
}

/// Kills all descendants of this process, except the processes in `excluded` and their descendants.
///
/// Returns once they have all exited, or after [`KILL_TIMEOUT`].
pub(crate) async fn kill_descendants(excluded: &[Pid]) {
    let deadline = Instant::now() + KILL_TIMEOUT;
    let mut delay = INITIAL_POLL_INTERVAL;
    while Instant::now() < deadline {
        // Reap exited children, because a zombie is listed until its parent waits for it.
        while let Ok(Some(_)) = rustix::process::wait(WaitOptions::NOHANG) {}
        let survivors = descendants(getpid(), excluded);
        if survivors.is_empty() {
            return;
        }
        for id in survivors {
            let _ = rustix::process::kill_process(id, Signal::KILL);
        }
        tokio::time::sleep(delay).await;
        delay = delay * 3 / 2;
    }
}

/// Passes the program's standard streams to the guard as `SCM_RIGHTS` descriptors.
///
/// Keep `streams` open until the guard replies. macOS may shut down a socket whose only remaining
/// descriptor is in transit.
pub(crate) fn send(socket: &UnixStream, streams: &Streams) -> std::io::Result<()> {
    let streams = streams.each_ref().map(AsFd::as_fd);
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(3))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&streams));
    sendmsg(socket, &[IoSlice::new(&[0])], &mut control, SendFlags::empty())?;
    Ok(())
}

fn receive(socket: &UnixStream) -> std::io::Result<Streams> {
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(3))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::empty())?;
    let mut streams = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(sent) = message {
            streams.extend(sent);
        }
    }
    for stream in &streams {
        // The program receives its standard streams as descriptors 0 to 2. The guard has its own
        // descriptors for the same streams. Set close-on-exec so that the program does not inherit
        // those too.
        fcntl_setfd(stream, FdFlags::CLOEXEC)?;
    }
    streams
        .try_into()
        .map_err(|_| std::io::Error::other("pinfold exited before sending the streams"))
}
