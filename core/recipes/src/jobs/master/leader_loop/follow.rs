//! Drives the scheduler during one connection: plans, sends, waits, and applies what has arrived.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::OptionFuture;
use futures::stream::{FuturesOrdered, Stream, StreamExt};
use pinfold_client::{SessionState, Stat, WatchEvent};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::unsent::Unsent;
use super::{LeaderLoop, QueueWatch, TermEnd};
use crate::base::bulk::window;
use crate::base::payload::max_payload;
use crate::jobs::master::assignment_request::Answer;
use crate::jobs::master::backlog::hidden::HiddenReply;
use crate::jobs::master::ordered_writes::OrderedWrites;
use crate::jobs::master::requests::{InFlight, Reply, Requests};
use crate::jobs::master::scheduler::{Action, Scheduler};
use crate::jobs::read::clock::poller::ClockReadings;

/// The number of replies and actions after which the loop yields. Its thread may also have to send
/// the heartbeats of every session in the process.
const WORK_PER_YIELD: usize = 256;

/// The master's requests during one connection.
struct Traffic<'a, Fetch: Future> {
    /// The reads of waiting jobs. The session paces them itself, and the next scan makes them
    /// obsolete. They end in order, so that no job enters the backlog before an older one of its
    /// key.
    fetches: FuturesOrdered<Fetch>,
    in_flight: InFlight<'a>,
    unsent: Unsent<'a>,
    /// Requests beyond this number are queued, because `IN_FLIGHT_FULL` would force a new scan.
    max_in_flight: usize,
    /// Whether the scheduler may have missed events. Nothing is planned or sent from then on.
    disconnected: bool,
}

impl<Fetch: Future> Traffic<'_, Fetch> {
    /// Sends the oldest actions for which there is room.
    fn send(&mut self, requests: &Requests<'_>) {
        let room = if self.disconnected { 0 } else { self.max_in_flight - self.in_flight.len() };
        self.unsent
            .send(room, |creator, action| requests.send(creator, action, &mut self.in_flight));
        self.in_flight.writes.flush();
    }

    /// Returns `true` until all assignments that were planned before a rollback have failed.
    fn awaits_rollback(&mut self) -> bool {
        let writes = &mut self.in_flight.writes;
        if writes.is_rolling_back() && !self.unsent.has_assignments() {
            writes.restart_if_idle();
        }
        writes.is_rolling_back()
    }
}

/// The input that one wait has received, and that the scheduler has not seen yet.
#[derive(Default)]
struct Received {
    /// The event that ended the wait, with its znode's record. Later events are still queued.
    event: Option<(WatchEvent, Option<(Bytes, Stat)>)>,
    hidden: Option<HiddenReply>,
    replies: Vec<Reply>,
}

impl LeaderLoop<'_> {
    /// Processes events and replies until the connection is lost or the watch ends, then waits for
    /// the requests in flight.
    pub(super) async fn follow(
        &self,
        scheduler: &mut Scheduler,
        mut watch: QueueWatch<'_>,
        writes: OrderedWrites<'_>,
        states: &mut watch::Receiver<SessionState>,
        mut out: Vec<Action>,
    ) -> Result<(), TermEnd> {
        let requests =
            Requests::new(self.client, self.layout, self.leadership.check(), self.max_attempts);
        let mut traffic = Traffic {
            fetches: FuturesOrdered::new(),
            in_flight: InFlight::new(writes),
            unsent: Unsent::new(self.client, self.layout),
            max_in_flight: window(self.client, usize::MAX),
            disconnected: false,
        };
        let mut clock = self.clock.subscribe();
        let mut work = 0;

        // Jobs that were submitted during the scan must be ranked together with the listed ones.
        self.handle_events(scheduler, &mut watch, &mut out);
        loop {
            if !traffic.disconnected {
                scheduler.awaits_rollback = traffic.awaits_rollback();
                scheduler.plan(self.strategy, &mut out);
            }
            work += out.len() + 1;
            for action in out.drain(..) {
                match action {
                    Action::Emit(event) => self.events.push(event),
                    Action::Fetch(jobs) => {
                        for (job, generation) in jobs {
                            let record = watch.arrivals.take(&job);
                            let bytes = scheduler.backlog.record_size(&job);
                            let fetch = requests.fetch(job, generation, record, bytes);
                            traffic.fetches.push_back(fetch);
                        }
                    }
                    action => traffic.unsent.push(action),
                }
            }
            traffic.send(&requests);

            if traffic.disconnected {
                scheduler.on_disconnected(self.blind_since());
                traffic.fetches.clear();
                if traffic.in_flight.len() == 0 {
                    return Ok(());
                }
            }
            if work >= WORK_PER_YIELD {
                work = 0;
                tokio::task::yield_now().await;
            }

            let received =
                self.receive(scheduler, &mut watch, &mut traffic, states, &mut clock).await;
            work += received.replies.iter().map(Reply::len).sum::<usize>();

            // The server prepares the next page of the backlog while the master decodes this one.
            if let Some(last) = received.replies.iter().find_map(Reply::page_continues_after)
                && let Some(request) = scheduler.backlog.page_after(&last)
            {
                traffic.unsent.push(Action::FetchPage(request));
                traffic.send(&requests);
                tokio::task::yield_now().await;
            }
            traffic.disconnected |= self.apply(scheduler, &mut watch, received, &mut out)?;
        }
    }

    /// Waits for any input or for the scheduler's next timer. The application's answers and the
    /// clock's readings go straight to the scheduler.
    async fn receive(
        &self,
        scheduler: &mut Scheduler,
        watch: &mut QueueWatch<'_>,
        traffic: &mut Traffic<'_, impl Future<Output = Reply>>,
        states: &mut watch::Receiver<SessionState>,
        clock: &mut ClockReadings,
    ) -> Received {
        let Traffic { fetches, in_flight, unsent, disconnected, .. } = traffic;
        let is_connected = !*disconnected;
        let mut received = Received::default();
        let timer_expired = OptionFuture::from(scheduler.next_timer().map(sleep_until));
        tokio::select! {
            biased;
            _ = states.changed(), if is_connected => *disconnected = true,
            Some(read) = unsent.read_acl(), if is_connected => *disconnected = read.is_err(),
            event = watch.events.next_with_data(), if is_connected => match event {
                Some(event) => received.event = Some(event),
                None => *disconnected = true,
            },
            Some(reply) = in_flight.next() => received.replies.push(reply),
            Some(reply) = fetches.next() => received.replies.push(reply),
            Some(Answer { job, worker }) = self.answers.next(), if is_connected => {
                scheduler.on_answer(&job, worker);
            }
            reading = clock.next(scheduler.needs_clock()) => scheduler.follow_clock(&reading),
            Some(()) = timer_expired, if is_connected => {}
            reply = watch.hidden.next(), if is_connected => received.hidden = Some(reply),
        }

        // Take the other replies that have arrived, so that one plan serves them all.
        received.replies.extend(arrived(in_flight).chain(arrived(fetches)));
        received
    }

    /// Brings the scheduler up to date. Returns `true` if a reply shows that the connection was
    /// lost.
    fn apply(
        &self,
        scheduler: &mut Scheduler,
        watch: &mut QueueWatch<'_>,
        received: Received,
        out: &mut Vec<Action>,
    ) -> Result<bool, TermEnd> {
        scheduler.set_now(Instant::now());
        scheduler.is_muted = self.is_muted.load(Ordering::Relaxed);
        scheduler.max_payload = max_payload(self.client);

        // Every event that the server sent before one of the replies is queued by now, and must be
        // applied before that reply. `HiddenJobs` would count a queued event as missed.
        if let Some((event, record)) = received.event {
            self.handle_event(scheduler, watch, &event, record, out);
        }
        self.handle_events(scheduler, watch, out);
        if let Some(reply) = received.hidden {
            watch.hidden.apply(reply, &mut scheduler.backlog);
        }

        // The timers also follow the events, because a progress report can extend a deadline.
        scheduler.tick(out);

        let mut disconnected = false;
        for reply in received.replies {
            disconnected |= self.handle_reply(scheduler, reply, out)?;
        }
        Ok(disconnected)
    }

    /// Returns the time since which the master may have missed events, once it is disconnected.
    fn blind_since(&self) -> Instant {
        let last_contact = Instant::from_std(self.client.last_contact());
        // An idle client pings after a third of the timeout, so a longer silence was an outage.
        let was_silent = last_contact.elapsed() > self.client.session_timeout() / 2;
        if was_silent { last_contact } else { Instant::now() }
    }
}

/// Returns the replies that can be taken without waiting, up to [`WORK_PER_YIELD`].
fn arrived(replies: &mut (impl Stream<Item = Reply> + Unpin)) -> impl Iterator<Item = Reply> {
    std::iter::from_fn(|| replies.next().now_or_never().flatten()).take(WORK_PER_YIELD)
}
