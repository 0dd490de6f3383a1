//! Closed-loop workloads, in which each session keeps a fixed number of requests in flight.

use std::rc::Rc;

use anyhow::Result;
use pinfold_proto::records::{CreateRequest, DeleteRequest, GetDataRequest, SetDataRequest};
use pinfold_proto::{CreateMode, OpCode};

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
    create: CreateRequest,
    /// The path prefix of the znodes that this session creates.
    prefix: String,
}

impl Requests {
    pub(crate) fn new(plan: &Plan, session: usize, parent: &str) -> Requests {
        let path = |index: usize| znodes::read_path(session * 17 + index * 31);
        let data = znodes::payload(plan);
        Requests {
            workload: plan.workload,
            count: 0,
            gets: (0..64).map(|index| GetDataRequest { path: path(index), watch: false }).collect(),
            set: znodes::set_request(znodes::write_path(session), plan),
            create: znodes::create_request(String::new(), data, CreateMode::Persistent),
            prefix: format!("{parent}/n{session}"),
        }
    }

    /// Appends the next request to the session's output buffer and returns its xid.
    pub(crate) fn append(&mut self, session: &mut Session) -> i32 {
        self.count += 1;
        match (self.workload, self.count % 2, self.count % 10) {
            (Workload::Turnover, 0, _) => {
                let path = std::mem::take(&mut self.create.path);
                session.request(OpCode::Delete, &DeleteRequest { path, version: -1 })
            }
            (Workload::Turnover, _, _) => {
                self.create.path = format!("{}-{}", self.prefix, self.count);
                session.request(OpCode::Create, &self.create)
            }
            (Workload::Set, _, _) | (Workload::Steady, 0, _) | (Workload::Mixed, _, 0) => {
                session.request(OpCode::SetData, &self.set)
            }
            _ => session.request(OpCode::GetData, &self.gets[self.count % self.gets.len()]),
        }
    }
}

pub(crate) async fn run(plan: &Plan) -> Result<Measurement> {
    let mut setup = znodes::prepare(plan).await?;
    let siblings = if plan.workload == Workload::Turnover { plan.nodes } else { 0 };
    let parent = znodes::create_parent(&mut setup, siblings, CreateMode::Persistent).await?;
    let recorder = Rc::new(Recorder::new());
    let mut sessions = Tasks::new();
    for (index, mut session) in Session::open_all(plan).await?.into_iter().enumerate() {
        let mut requests = Requests::new(plan, index, &parent);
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
