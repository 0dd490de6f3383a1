//! The `steady` workload, which sends requests at a fixed rate without waiting for replies.
//!
//! If the plan has bursts, the result includes only the latencies of requests that complete during
//! a burst or shortly after it.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::time::{Interval, MissedTickBehavior};

use crate::burst::BurstThread;
use crate::closed_loop::Requests;
use crate::recorder::{Measurement, Recorder, Tasks};
use crate::session::Session;
use crate::{Plan, znodes};

/// The interval between two checks for a disturbance.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long the server and the disk still count as disturbed after a burst has ended.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// A run is extended by up to this multiple of its duration if no disturbance has started.
const MAX_EXTENSION: u32 = 30;

/// Selects the latencies of the requests that complete during a disturbance.
struct Disturbance {
    last_seen: Cell<Option<Instant>>,
    /// The latencies collected since the last poll.
    current: RefCell<Vec<Duration>>,
    selected: Recorder,
}

impl Disturbance {
    /// Waits until a disturbance has been seen, or for at most `timeout`.
    async fn wait(&self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        while self.last_seen.get().is_none() && Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn poll(&self, is_active: bool) {
        if is_active {
            self.last_seen.set(Some(Instant::now()));
        }
        let latencies = self.current.take();
        if self.last_seen.get().is_some_and(|seen| seen.elapsed() < SETTLE_TIME) {
            latencies.into_iter().for_each(|latency| self.selected.record(latency));
        }
    }
}

/// Sends one request per tick of `schedule`, no matter how many requests are already in flight.
async fn drive_session(
    mut session: Session,
    mut schedule: Interval,
    mut requests: Requests,
    recorder: Rc<Recorder>,
    disturbance: Rc<Disturbance>,
) -> Result<()> {
    let mut in_flight = VecDeque::new();
    schedule.set_missed_tick_behavior(MissedTickBehavior::Burst);
    while !recorder.is_finished() || !in_flight.is_empty() {
        tokio::select! {
            // We measure latency from the scheduled send time. A busy server can delay the send
            // itself, and that delay must be included.
            scheduled = schedule.tick(), if !recorder.is_finished() => {
                in_flight.push_back((requests.append(&mut session), scheduled.into_std()));
                session.flush().await?;
            }
            result = session.read() => result?,
        }
        while let Some(reply) = session.try_receive()? {
            let (xid, scheduled) = in_flight.pop_front().context("got an unexpected reply")?;
            reply.check(xid)?;
            let latency = scheduled.elapsed();
            recorder.count(latency);
            if recorder.is_measuring() {
                disturbance.current.borrow_mut().push(latency);
            }
        }
    }
    session.close().await
}

pub(crate) async fn run(plan: &Plan) -> Result<Measurement> {
    let setup = znodes::prepare(plan).await?;
    // The session sends no pings, so it would expire during a long run.
    setup.close().await?;
    let recorder = Rc::new(Recorder::new());
    let disturbance = Rc::new(Disturbance {
        last_seen: Cell::default(),
        current: RefCell::default(),
        selected: Recorder::new(),
    });
    let period = Duration::from_secs_f64(plan.sessions as f64 / plan.rate.max(1) as f64);
    let mut tasks = Tasks::new();
    // All sessions open before any of them sends. Otherwise each handshake would wait behind the
    // growing backlog of an overloaded server, and the run might never start.
    let sessions = Session::open_all(plan).await?;
    let started = tokio::time::Instant::now();
    for (index, session) in sessions.into_iter().enumerate() {
        // Stagger the sessions evenly across one period.
        let offset = period.mul_f64(index as f64 / plan.sessions as f64);
        let schedule = tokio::time::interval_at(started + offset, period);
        let requests = Requests::new(plan, index);
        let (recorder, disturbance) = (recorder.clone(), disturbance.clone());
        tasks.spawn_local(drive_session(session, schedule, requests, recorder, disturbance));
    }
    if !plan.bursts {
        return recorder.measure(plan, tasks).await;
    }
    let bursts = BurstThread::start(plan, SETTLE_TIME)?;
    let mut is_active = bursts.detector();
    let (progress, polled) = (recorder.clone(), disturbance.clone());
    tasks.spawn_local(async move {
        let mut polls = tokio::time::interval(POLL_INTERVAL);
        while !progress.is_finished() {
            polls.tick().await;
            polled.poll(is_active());
        }
        Ok(())
    });
    let started = disturbance.wait(plan.duration * MAX_EXTENSION);
    let measured = recorder.measure_until(plan, tasks, started).await?;
    bursts.stop()?;
    ensure!(disturbance.last_seen.get().is_some(), "no burst occurred during the run");
    Ok(Measurement { latency: disturbance.selected.latency(), ..measured })
}
