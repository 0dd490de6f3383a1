//! Closed-loop workloads, in which each session keeps a fixed number of requests in flight.

use std::rc::Rc;

use anyhow::Result;
use pinfold_proto::OpCode;
use pinfold_proto::records::{GetDataRequest, SetDataRequest};

use crate::recorder::{Measurement, Recorder, Tasks};
use crate::session::Session;
use crate::{Plan, Workload, znodes};

/// Generates the requests of one session.
pub(crate) struct Requests {
    workload: Workload,
    /// The number of requests generated so far.
    count: usize,
    gets: Vec<GetDataRequest>,
    set: SetDataRequest,
}

impl Requests {
    pub(crate) fn new(plan: &Plan, session: usize) -> Requests {
        let path = |index: usize| znodes::read_path(session * 17 + index * 31);
        Requests {
            workload: plan.workload,
            count: 0,
            gets: (0..64).map(|index| GetDataRequest { path: path(index), watch: false }).collect(),
            set: znodes::set_request(znodes::write_path(session), plan),
        }
    }

    /// Appends the next request to the session's output buffer and returns its xid.
    pub(crate) fn append(&mut self, session: &mut Session) -> i32 {
        self.count += 1;
        match (self.workload, self.count % 2) {
            (Workload::Set, _) | (Workload::Steady, 0) => {
                session.request(OpCode::SetData, &self.set)
            }
            _ => session.request(OpCode::GetData, &self.gets[self.count % self.gets.len()]),
        }
    }
}

pub(crate) async fn run(plan: &Plan) -> Result<Measurement> {
    let setup = znodes::prepare(plan).await?;
    let recorder = Rc::new(Recorder::new());
    let mut sessions = Tasks::new();
    for (index, mut session) in Session::open_all(plan).await?.into_iter().enumerate() {
        let mut requests = Requests::new(plan, index);
        let (window, recorder) = (plan.window.max(1), recorder.clone());
        sessions.spawn_local(async move {
            let append =
                |session: &mut Session| (!recorder.is_finished()).then(|| requests.append(session));
            session.pipeline(window, append, |latency| recorder.count(latency)).await?;
            session.close().await
        });
    }
    let measured = recorder.measure(plan, sessions).await?;
    setup.close().await?;
    Ok(measured)
}
