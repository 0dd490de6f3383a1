//! Starts one child under a guard, exchanges messages with it, and reports its end.

mod parser;
mod socket;

use std::ffi::OsString;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream as StdUnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures::future::OptionFuture;
use pinfold_recipes::internal::NOTICE_VARIABLE;
use pinfold_system::monotonic_time;
use rustix::io::{FdFlags, fcntl_dupfd_cloexec, fcntl_setfd};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process_group, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::sync::mpsc::{Sender, UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep_until, timeout};

use self::parser::MessageParser;
use self::socket::{ChildSocket, SocketEvent};
use super::pool::{ChildExit, ChildId};
use super::protocol::{ChildMessage, SupervisorMessage};
use crate::commands::{GIVE_NOTICE, NOTICE_WANTED, clone_stdio, self_exe, send_streams};

/// How long a child may take to exit after it has closed its socket.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for killed descendants to exit. A process outlasts its kill if it is blocked on
/// a device, or belongs to another user. A guard then keeps trying in the background.
pub(super) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The exit of a child that was killed on request.
const KILLED: ChildExit = ChildExit::Signal(Signal::KILL.as_raw());

/// Raises the soft limit on open files if a pool of this size could exceed it.
pub(super) fn reserve_descriptors(processes: usize) {
    // A child needs three descriptors, and a pool can have three times its size while it replaces
    // children. The children inherit the limit, so it is raised no further.
    let wanted = 9 * processes as u64 + 128;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current.is_some_and(|soft| soft < wanted) {
        let current = Some(maximum.map_or(wanted, |hard| hard.min(wanted)));
        // If this fails, a child that cannot be started is reported with the reason.
        let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
    }
}

/// One reading of both the runtime's clock and the clock that all processes share.
#[derive(Clone, Copy)]
pub(super) struct SharedClock {
    shared: Duration,
    local: Instant,
}

impl SharedClock {
    pub(super) fn read() -> SharedClock {
        // The shared clock is read first, so that a pause here cannot make a deadline too late.
        let shared = monotonic_time();
        SharedClock { shared, local: Instant::now() }
    }

    /// Converts a deadline to the shared clock.
    pub(super) fn convert(self, deadline: Instant) -> Duration {
        let SharedClock { shared, local } = self;
        (shared + deadline.saturating_duration_since(local)).saturating_sub(local - deadline)
    }
}

/// The command line and the environment of every child.
pub(super) struct ChildSpec {
    /// The interpreter and its arguments.
    pub(super) program: Vec<OsString>,
    /// The connect string that overrides the application's, if any.
    pub(super) hosts: Option<String>,
    /// The result of [`share_stdin`], if a debugger in the child may read the standard input.
    pub(super) input: Option<OwnedFd>,
}

impl ChildSpec {
    /// Returns the command for a guard, which starts the program through `pinfold work-child`.
    fn guard_command(&self) -> io::Result<Command> {
        let mut command = Command::new(self_exe()?);
        command.args(["guard", "--"]).arg(self_exe()?).args(["work-child", "--"]);
        command.args(&self.program).env(NOTICE_VARIABLE, NOTICE_WANTED);
        match &self.hosts {
            Some(hosts) => command.env("PINFOLD_WORK_HOSTS", hosts),
            None => command.env_remove("PINFOLD_WORK_HOSTS"),
        };
        match &self.input {
            Some(input) => command.env("PINFOLD_WORK_INPUT", input.as_raw_fd().to_string()),
            None => command.env_remove("PINFOLD_WORK_INPUT"),
        };
        Ok(command)
    }
}

/// Returns a copy of the standard input that every child inherits, or `None` if it is closed.
pub(super) fn share_stdin() -> Option<OwnedFd> {
    // Descriptor 3 becomes the child's socket.
    let input = fcntl_dupfd_cloexec(io::stdin(), 4).ok()?;
    fcntl_setfd(&input, FdFlags::empty()).ok().map(|()| input)
}

/// An event of one child. `Exited` is the last, and follows the death of all its descendants.
pub(super) enum ProcessEvent {
    Spawned {
        child: Pid,
        guard: Pid,
    },
    /// The messages of one read, in order. There is at least one.
    Messages(Vec<ChildMessage>),
    /// Every message that the child had written by this time has been reported.
    CaughtUp(Instant),
    Exited(ChildExit),
}

pub(super) type ProcessEvents = Sender<(ChildId, ProcessEvent)>;

enum ProcessRequest {
    Send(Vec<u8>),
    /// Sends the guard a deadline, in milliseconds on the monotonic clock.
    KillAt(u64),
    CatchUp,
    DeferReads,
    Close,
    Kill,
    /// Makes the guard give notice, and kills the child after this time at the latest.
    KillAfterNotice(Duration),
}

/// A handle to a child. Dropping it kills the child and its descendants.
pub(super) struct ProcessHandle {
    requests: UnboundedSender<ProcessRequest>,
    /// The messages that wait for [`ProcessHandle::flush`].
    output: Vec<u8>,
    /// The time at which the guard kills the child, if any.
    deadline: Option<Instant>,
}

impl ProcessHandle {
    /// Starts a child in the background. A failure to start it is reported as its exit.
    pub(super) fn spawn(id: ChildId, spec: &ChildSpec, events: ProcessEvents) -> ProcessHandle {
        let (requests, received) = unbounded_channel();
        let started = Process::start(id, spec, events.clone());
        tokio::spawn(async move {
            let exit = match started {
                Ok(process) => process.run(received).await,
                Err(error) => ChildExit::Broken(format!("could not be started: {error}")),
            };
            let _ = events.send((id, ProcessEvent::Exited(exit))).await;
        });
        ProcessHandle { requests, output: Vec::new(), deadline: None }
    }

    /// Makes the guard kill the child at `deadline`, which also works if the supervisor is frozen.
    /// The guard receives the deadline before the child receives the queued messages.
    pub(super) fn set_deadline(&mut self, deadline: Option<Instant>) {
        let now = Instant::now();
        // Every response of a server extends the deadline, so small extensions are left for later.
        let is_minor = |(old, new): (Instant, Instant)| {
            old <= new && new - old < old.saturating_duration_since(now) / 4
        };
        if self.deadline == deadline || self.deadline.zip(deadline).is_some_and(is_minor) {
            return;
        }
        self.deadline = deadline;
        let at = deadline.map(|at| SharedClock::read().convert(at));
        let at_ms = at.and_then(|at| u64::try_from(at.as_millis() + 1).ok()).unwrap_or(u64::MAX);
        let _ = self.requests.send(ProcessRequest::KillAt(at_ms));
    }

    /// Returns `true` if the time of [`ProcessHandle::set_deadline`] has passed.
    pub(super) fn is_past_deadline(&self) -> bool {
        self.deadline.is_some_and(|at| at <= Instant::now())
    }

    /// Adds a message to those that the next flush or request sends together.
    pub(super) fn queue(&mut self, message: &SupervisorMessage<'_>) {
        message.append_to(&mut self.output);
    }

    /// Sends the queued messages.
    pub(super) fn flush(&mut self) {
        if !self.output.is_empty() {
            let _ = self.requests.send(ProcessRequest::Send(std::mem::take(&mut self.output)));
        }
    }

    /// Makes a request that takes effect after the queued messages.
    fn request(&mut self, request: ProcessRequest) {
        self.flush();
        let _ = self.requests.send(request);
    }

    /// Asks for [`ProcessEvent::CaughtUp`].
    pub(super) fn catch_up(&mut self) {
        self.request(ProcessRequest::CatchUp);
    }

    /// Lets the child's next messages accumulate for a moment.
    pub(super) fn defer_reads(&mut self) {
        self.request(ProcessRequest::DeferReads);
    }

    /// Closes the child's socket, which asks it to exit.
    pub(super) fn close(&mut self) {
        self.request(ProcessRequest::Close);
    }

    /// Kills the child and its descendants.
    pub(super) fn kill(&mut self) {
        self.request(ProcessRequest::Kill);
    }

    /// Kills the child and its descendants once their waits have left the queues of their locks, or
    /// after `limit`.
    pub(super) fn kill_after_notice(&mut self, limit: Duration) {
        // The child must not call another handler meanwhile.
        self.queue(&SupervisorMessage::Drain);
        self.request(ProcessRequest::KillAfterNotice(limit));
    }
}

fn unreadable(error: io::Error) -> String {
    format!("cannot be read: {error}")
}

struct Process {
    id: ChildId,
    events: ProcessEvents,
    guard: Child,
    /// The socket to the guard. See `commands::guard` for its protocol.
    control: UnixStream,
    /// The bytes from the guard that do not form a whole number yet.
    control_input: BytesMut,
    /// The child's standard streams, until the guard has received them.
    streams: Option<[OwnedFd; 3]>,
    /// The child's process ID, which is also the ID of its process group.
    child: Option<Pid>,
    socket: ChildSocket,
    parser: MessageParser,
    /// The latest time of the kill, once the child has been given notice of it.
    notice_deadline: Option<Instant>,
}

impl Process {
    fn start(id: ChildId, spec: &ChildSpec, events: ProcessEvents) -> io::Result<Process> {
        let (control, guard_end) = StdUnixStream::pair()?;
        let (socket, child_end) = StdUnixStream::pair()?;
        let [_, stdout, stderr] = clone_stdio()?;

        let mut command = spec.guard_command()?;
        // In a process group of its own, the guard does not receive Ctrl-C.
        command.stdin(OwnedFd::from(guard_end)).stdout(Stdio::null()).process_group(0);
        let guard = command.spawn()?;

        // The child's socket travels as its standard input, until `work-child` moves it to
        // descriptor 3.
        let streams = [child_end.into(), stdout, stderr];
        send_streams(&control, &streams)?;
        control.set_nonblocking(true)?;
        Ok(Process {
            id,
            events,
            guard,
            control: UnixStream::from_std(control)?,
            control_input: BytesMut::new(),
            streams: Some(streams),
            child: None,
            socket: ChildSocket::new(socket)?,
            parser: MessageParser::default(),
            notice_deadline: None,
        })
    }

    /// Serves the child, and then kills what is left of it. The exit must not be reported earlier,
    /// because the pool then returns the jobs to the queue.
    async fn run(mut self, mut requests: UnboundedReceiver<ProcessRequest>) -> ChildExit {
        let exit = self.serve(&mut requests).await.unwrap_or_else(ChildExit::Broken);

        // The guard treats EOF as the request to kill everything.
        let _ = self.control.shutdown().await;
        let cleaned = timeout(CLEANUP_TIMEOUT, self.guard.wait()).await;
        // If the guard has failed or is stuck, at least the child's process group is killed.
        if !matches!(cleaned, Ok(Ok(status)) if status.success())
            && let Some(group) = self.child
        {
            let _ = kill_process_group(group, Signal::KILL);
        }

        // The child may have finished a job just before its end.
        if !matches!(exit, ChildExit::Broken(_)) {
            drop(self.catch_up().await);
        }
        exit
    }

    /// Reports the messages that are in the socket now.
    async fn catch_up(&mut self) -> Result<(), String> {
        self.socket.read_queued().map_err(unreadable)?;
        self.deliver().await
    }

    /// Exchanges messages until the child exits or must be killed.
    async fn serve(
        &mut self,
        requests: &mut UnboundedReceiver<ProcessRequest>,
    ) -> Result<ChildExit, String> {
        let mut closed_at = None;
        let mut is_closing = false;
        loop {
            let exit_deadline = async {
                // The pool limits the time of a child that it has asked to exit.
                match closed_at.filter(|_| !is_closing) {
                    Some(at) => sleep_until(at + EXIT_TIMEOUT).await,
                    None => std::future::pending().await,
                }
            };
            let notice_deadline = OptionFuture::from(self.notice_deadline.map(sleep_until));
            tokio::select! {
                biased;
                request = requests.recv() => match request {
                    Some(ProcessRequest::Send(lines)) => {
                        self.socket.output.extend_from_slice(&lines);
                    }
                    Some(ProcessRequest::DeferReads) => {
                        self.socket.defer_reads().map_err(unreadable)?;
                    }
                    // The write only fails if the guard has died or is frozen itself.
                    Some(ProcessRequest::KillAt(ms)) => {
                        let _ = rustix::io::write(&self.control, &ms.to_ne_bytes());
                    }
                    Some(ProcessRequest::CatchUp) => {
                        // The time is taken first, so that the read covers all that precedes it.
                        let now = Instant::now();
                        self.catch_up().await?;
                        self.emit(ProcessEvent::CaughtUp(now)).await;
                    }
                    Some(ProcessRequest::Close) => {
                        is_closing = true;
                        drop(self.socket.shut_down());
                    }
                    Some(ProcessRequest::Kill) | None => return Ok(KILLED),
                    Some(ProcessRequest::KillAfterNotice(limit)) => {
                        self.notice_deadline = Some(Instant::now() + limit);
                        let _ = rustix::io::write(&self.control, &GIVE_NOTICE.to_ne_bytes());
                    }
                },
                Some(()) = notice_deadline => return Ok(KILLED),
                read = self.control.read_buf(&mut self.control_input) => {
                    if !matches!(read, Ok(1..)) {
                        return self.on_guard_exit();
                    }
                    if let Some(exit) = self.read_guard_reports().await {
                        return Ok(exit);
                    }
                }
                transfer = self.socket.transfer() => match transfer.map_err(unreadable)? {
                    SocketEvent::Read => self.deliver().await?,
                    SocketEvent::Closed => closed_at = Some(Instant::now()),
                },
                () = exit_deadline => return Err("closed its socket, descriptor 3".to_owned()),
            }
        }
    }

    /// Handles a guard that has exited by itself, as it does after the kill that follows a notice.
    fn on_guard_exit(&self) -> Result<ChildExit, String> {
        match self.notice_deadline {
            Some(_) => Ok(KILLED),
            None => Err("lost its guard process".to_owned()),
        }
    }

    /// Handles the numbers that the guard has sent, and returns the child's exit if it is one.
    async fn read_guard_reports(&mut self) -> Option<ChildExit> {
        while let Ok(number) = self.control_input.try_get_i32_ne() {
            // The first number is the child's process ID, and the others are wait statuses.
            if self.child.is_none() {
                let guard = self.guard.id().and_then(|id| Pid::from_raw(id.cast_signed()));
                self.streams = None;
                self.child = Pid::from_raw(number);
                if let Some((child, guard)) = self.child.zip(guard) {
                    self.emit(ProcessEvent::Spawned { child, guard }).await;
                }
                continue;
            }
            // A child that was only stopped has neither a code nor a signal.
            let status = ExitStatus::from_raw(number);
            let exit =
                status.code().map(ChildExit::Code).or(status.signal().map(ChildExit::Signal));
            if exit.is_some() {
                return exit;
            }
        }
        None
    }

    /// Reports the complete messages in the input, including those before an invalid one.
    async fn deliver(&mut self) -> Result<(), String> {
        let mut messages = Vec::new();
        let parsed = self.parser.parse(&mut self.socket.input, &mut messages);
        if !messages.is_empty() {
            self.emit(ProcessEvent::Messages(messages)).await;
        }
        parsed
    }

    async fn emit(&self, event: ProcessEvent) {
        // This only fails if the supervisor has ended, which also ends `serve`.
        let _ = self.events.send((self.id, event)).await;
    }
}
