//! Creates the znodes that the workloads use, and implements the `fill` workload.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use pinfold_proto::records::{CreateRequest, CreateResponse, SetDataRequest};
use pinfold_proto::{Acl, CreateMode, ErrorCode, MultiOp, MultiRequest, OpCode, jute};

use crate::Plan;
use crate::recorder::{Measurement, Recorder, Stopwatch, server_memory};
use crate::session::Session;

const ROOT: &str = "/load";
/// The number of znodes that getData requests are spread across.
const READ_TARGETS: usize = 1024;
const CREATES_PER_MULTI: usize = 100;
const FILL_CHILDREN_PER_PARENT: u64 = 1000;
const FILL_MULTIS_IN_FLIGHT: usize = 8;

/// Returns the path of one of the znodes that all sessions read.
pub(crate) fn read_path(index: usize) -> String {
    format!("{ROOT}/r{}", index % READ_TARGETS)
}

/// Returns the path of the znode that only the given session writes.
pub(crate) fn write_path(session: usize) -> String {
    format!("{ROOT}/s{session}")
}

fn child_path(parent: &str, index: u64) -> String {
    format!("{parent}/c{index}")
}

fn payload(plan: &Plan) -> Bytes {
    Bytes::from(vec![b'x'; plan.bytes])
}

fn create_request(path: String, data: Bytes, mode: CreateMode) -> CreateRequest {
    CreateRequest { path, data: Some(data), acl: Acl::open_unsafe(), flags: mode.flags() }
}

pub(crate) fn set_request(path: String, plan: &Plan) -> SetDataRequest {
    SetDataRequest { path, data: Some(payload(plan)), version: -1 }
}

/// Opens a session, creates the plan's znodes if they are missing, and resets their data.
pub(crate) async fn prepare(plan: &Plan) -> Result<Session> {
    let mut session = Session::open(&plan.servers, 0).await?;
    let mut paths = vec![ROOT.to_owned()];
    paths.extend((0..READ_TARGETS).map(read_path));
    paths.extend((0..plan.sessions).map(write_path));
    for batch in paths.chunks(64) {
        let mut xids = Vec::new();
        for path in batch {
            let create = create_request(path.clone(), payload(plan), CreateMode::Persistent);
            xids.push(session.request(OpCode::Create, &create));
            xids.push(session.request(OpCode::SetData, &set_request(path.clone(), plan)));
        }
        session.flush().await?;
        for xid in xids {
            let reply = session.receive().await?;
            if (reply.xid, reply.error) != (xid, ErrorCode::NodeExists) {
                reply.check(xid)?;
            }
        }
    }
    Ok(session)
}

/// Creates a uniquely named parent znode and returns its path. The `children` argument is the
/// number of empty znodes to create below the parent.
pub(crate) async fn create_parent(
    session: &mut Session,
    children: u64,
    child_mode: CreateMode,
) -> Result<String> {
    let request =
        create_request(format!("{ROOT}/c"), Bytes::new(), CreateMode::PersistentSequential);
    let reply = session.call(OpCode::Create, &request).await?;
    let parent = jute::from_bytes::<CreateResponse>(&reply.body)?.path;
    let child = |index| create_request(child_path(&parent, index), Bytes::new(), child_mode);
    create_all(session, (0..children).map(child), 1, drop).await?;
    Ok(parent)
}

/// Sends the create requests in batches. Each batch is one multi request, and `window` batches are
/// in flight at a time.
async fn create_all(
    session: &mut Session,
    mut requests: impl Iterator<Item = CreateRequest>,
    window: usize,
    on_reply: impl FnMut(Duration),
) -> Result<()> {
    let append = |session: &mut Session| {
        let ops = requests.by_ref().take(CREATES_PER_MULTI).map(MultiOp::Create).collect();
        let multi = MultiRequest { ops };
        (!multi.ops.is_empty())
            .then(|| session.request_with(OpCode::Multi, |out| multi.encode(out)))
    };
    session.pipeline(window, append, on_reply).await
}

/// Creates `plan.nodes` znodes. Each znode counts as one operation.
pub(crate) async fn fill(plan: &Plan) -> Result<Measurement> {
    let resident_before = server_memory(plan)?;
    let mut session = prepare(plan).await?;
    let root = create_parent(&mut session, 0, CreateMode::Persistent).await?;
    let (data, mode) = (payload(plan), CreateMode::Persistent);
    let requests = (0..plan.nodes).flat_map(|index| {
        let parent = format!("{root}/p{}", index / FILL_CHILDREN_PER_PARENT);
        let child = create_request(format!("{parent}/n{index}"), data.clone(), mode);
        let is_first_child = index.is_multiple_of(FILL_CHILDREN_PER_PARENT);
        is_first_child
            .then(|| create_request(parent, Bytes::new(), mode))
            .into_iter()
            .chain([child])
    });
    let (recorder, stopwatch) = (Recorder::new(), Stopwatch::start(&plan.pids)?);
    let record = |latency| recorder.record(latency);
    create_all(&mut session, requests, FILL_MULTIS_IN_FLIGHT, record).await?;
    let measured = recorder.summarize(plan.nodes, stopwatch.stop()?);
    session.close().await?;
    Ok(Measurement { resident_before, resident_after: server_memory(plan)?, ..measured })
}
