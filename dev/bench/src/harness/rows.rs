//! The benchmarks and their targets. Each benchmark is one row of the result table.

use std::time::Duration;

use pinfold_bench::Workload;

use super::cluster::Kind;
use super::library::Library::{self, *};
use super::library::Shape::{Chain, FanIn, Independent};
use super::target::Baseline::{self, *};
use super::target::Bound::{Any, AtLeast, AtLeastOr, AtMost, MaxOverhead};
use super::target::Metric::*;
use super::target::Target;

/// The procedure that measures a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    /// Runs a workload of the load generator.
    Load(Workload),
    /// Times the first accepted write after the leader is killed.
    Failover,
    /// Runs the `steady` workload with and without closing sessions of `nodes` ephemeral znodes.
    Bursts,
    /// Runs a backlog or a workflow of `nodes` tasks with this library, and with each of the row's
    /// baselines. `window` is the worker's concurrency.
    Queue(Library),
    /// Runs tasks from `sessions` submitters on a queue that keeps `nodes` results, and on an empty
    /// queue. If it `restarts`, the server is killed during the run. No session may expire.
    OldQueue { restarts: bool },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) method: Method,
    pub(super) servers: usize,
    /// The time that a message and its reply need between two servers.
    pub(super) round_trip: Duration,
    pub(super) sessions: usize,
    /// The number of operations in flight per session.
    pub(super) window: usize,
    pub(super) bytes: usize,
    pub(super) nodes: u64,
    /// The default number of rounds. If a round permanently changes the server's memory use, it is
    /// 1, and `--rounds` has no effect.
    pub(super) rounds: usize,
    /// The row's targets. Targets with the same baseline must be adjacent.
    pub(super) targets: &'static [Target],
}

impl Row {
    pub(super) const DEFAULT: Row = Row {
        name: "",
        description: "",
        method: Method::Load(Workload::Get),
        servers: 1,
        round_trip: Duration::ZERO,
        sessions: 64,
        window: 16,
        bytes: 1024,
        nodes: 0,
        rounds: 3,
        targets: &[],
    };

    /// The defaults for the rows that compare task queues. A task counts as complete when its
    /// result is committed.
    pub(super) const QUEUE: Row =
        Row { sessions: 1, window: 100, bytes: 100, nodes: 30_000, rounds: 7, ..Row::DEFAULT };

    pub(super) fn baselines(&self) -> impl Iterator<Item = Baseline> {
        self.targets.iter().map(|(baseline, _, _)| *baseline)
    }

    /// Returns the servers that the row's baselines need. A server can appear more than once.
    pub(super) fn servers_to_compare(&self) -> impl Iterator<Item = Kind> {
        self.baselines().filter_map(|baseline| match baseline {
            Server(kind) => Some(kind),
            _ => None,
        })
    }
}

const ZOOKEEPER: Baseline = Server(Kind::ZooKeeper);
const ETCD: Baseline = Server(Kind::Etcd);

/// Each worker of a fleet has ten slots.
const FLEET: Row = Row { window: 10, bytes: 1_000, ..Row::QUEUE };

const OLD_QUEUE: Row =
    Row { sessions: 40, window: 4, bytes: 100, nodes: 4_000_000, ..Row::DEFAULT };

/// All rows. Rows share the measurements of a common contestant only if they are adjacent.
pub(super) const ROWS: &[Row] = &[
    Row {
        name: "set",
        description: "durable setData of 1 KiB, 64 sessions x 16 in flight",
        method: Method::Load(Workload::Set),
        targets: &[
            (ZOOKEEPER, Throughput, AtLeast(5.0)),
            (ZOOKEEPER, P99, AtMost(1.0 / 3.0)),
            (ZOOKEEPER, ServerCpu, AtMost(1.0 / 7.0)),
            (ETCD, Throughput, Any),
            (ETCD, P99, Any),
            (ETCD, ServerCpu, Any),
        ],
        ..Row::DEFAULT
    },
    Row {
        name: "get",
        description: "getData of 1 KiB, 64 sessions x 16 in flight",
        targets: &[
            (ZOOKEEPER, Throughput, AtLeast(3.0)),
            (ZOOKEEPER, ServerCpu, AtMost(1.0 / 6.0)),
        ],
        ..Row::DEFAULT
    },
    Row {
        name: "set-3",
        description: "durable setData of 1 KiB, 64 sessions x 16 in flight, 3 servers",
        method: Method::Load(Workload::Set),
        servers: 3,
        targets: &[(ZOOKEEPER, Throughput, Any), (ZOOKEEPER, ServerCpu, Any)],
        ..Row::DEFAULT
    },
    Row {
        name: "mixed",
        description: "90% getData and 10% setData of 1 KiB, 64 sessions x 16 in flight, 3 servers",
        method: Method::Load(Workload::Mixed),
        servers: 3,
        targets: &[(ZOOKEEPER, Throughput, AtLeast(3.0)), (ZOOKEEPER, ServerCpu, AtMost(0.2))],
        ..Row::DEFAULT
    },
    Row {
        name: "fill",
        description: "1,000,000 znodes of 100 bytes",
        method: Method::Load(Workload::Fill),
        bytes: 100,
        nodes: 1_000_000,
        rounds: 1,
        targets: &[(ZOOKEEPER, Memory, AtMost(0.25))],
        ..Row::DEFAULT
    },
    Row {
        name: "end",
        description: "steady load while a session with 100,000 ephemeral znodes closes",
        method: Method::Bursts,
        nodes: 100_000,
        targets: &[(Undisturbed, P999, AtMost(1.5)), (ZOOKEEPER, P999, AtMost(1.0))],
        ..Row::DEFAULT
    },
    Row {
        name: "failover",
        description: "time from killing the leader of 3 servers to the first accepted write",
        method: Method::Failover,
        servers: 3,
        targets: &[(ZOOKEEPER, Median, AtMost(0.5))],
        ..Row::DEFAULT
    },
    Row {
        name: "tasks-node",
        description: "Node, a backlog of 30,000 tasks, `app.worker()` with 100 slots",
        method: Method::Queue(NodeTasks),
        targets: &[
            (Client(BullMq), Throughput, AtLeast(2.0)),
            (Client(BullMq), TotalCpu, Any),
            (Client(BullMq), SubmitRate, AtLeast(4.0)),
            (Client(BullMq), Median, Any),
            (Client(DurableBullMq), Throughput, Any),
            (Client(DurableBullMq), SubmitRate, Any),
            (Client(DurableBullMq), Median, AtMost(1.0)),
            (Client(River), Throughput, AtLeast(1.8)),
            (Client(River), TotalCpu, Any),
        ],
        ..Row::QUEUE
    },
    Row {
        name: "tasks-node-work",
        description: "Node, a backlog of 30,000 tasks, `pinfold work -p 1 -c 100`",
        method: Method::Queue(NodeWork),
        targets: &[(Client(BullMq), Throughput, AtLeast(1.6)), (Client(BullMq), TotalCpu, Any)],
        ..Row::QUEUE
    },
    Row {
        name: "tasks-node-3",
        description: "Node, a backlog of 30,000 tasks, `app.worker()` with 100 slots, 3 servers",
        method: Method::Queue(NodeTasks),
        servers: 3,
        targets: &[(OneServer, Throughput, AtLeast(0.5)), (OneServer, SubmitRate, Any)],
        ..Row::QUEUE
    },
    Row {
        name: "tasks-c",
        description: "C, a backlog of 30,000 tasks, `pinfold_app_work` with 100 threads",
        method: Method::Queue(CTasks),
        targets: &[(Client(NodeTasks), Throughput, AtLeast(1.0)), (Client(NodeTasks), Median, Any)],
        ..Row::QUEUE
    },
    Row {
        name: "outbox",
        description: "Node, relaying 30,000 rows from PostgreSQL; time from a commit to the start",
        method: Method::Queue(NodeOutbox),
        targets: &[
            (Client(NodeTasks), SubmitRate, AtLeastOr(0.5, 5_000.0)),
            (Client(NodeTasks), Median, Any),
            (Client(NodeTasks), P99, Any),
        ],
        ..Row::QUEUE
    },
    Row {
        name: "tasks-options",
        description: "Node, 30,000 tasks with a key and a time limit, `pinfold work -p 1 -c 100`",
        method: Method::Queue(Library::NodeWorkWithOptions),
        targets: &[(Client(NodeWork), TotalCpu, AtMost(1.5))],
        ..Row::QUEUE
    },
    Row {
        name: "tasks-node-2000",
        description: "Node, a backlog of 30,000 tasks, `app.worker()` with 2,000 slots",
        method: Method::Queue(NodeTasks),
        window: 2000,
        targets: &[
            (Client(River), Throughput, AtLeast(1.8)),
            (Client(GraphileWorker), Throughput, AtLeast(1.0)),
        ],
        ..Row::QUEUE
    },
    Row {
        name: "tasks-python",
        description: "Python, a backlog of 30,000 tasks, `pinfold work` with a process per core",
        method: Method::Queue(PythonTasks),
        targets: &[
            (Client(Dramatiq), Throughput, AtLeast(2.5)),
            (Client(Dramatiq), TotalCpu, Any),
            (Client(Dramatiq), SubmitRate, Any),
        ],
        ..Row::QUEUE
    },
    Row {
        name: "tasks-distant",
        description: "Node, a backlog of 200 tasks, 2 slots, a round trip of 30 ms, 3 servers",
        method: Method::Queue(NodeTasks),
        servers: 3,
        round_trip: Duration::from_millis(30),
        window: 2,
        nodes: 200,
        targets: &[(OneServer, Throughput, Any)],
        ..Row::QUEUE
    },
    Row {
        name: "tasks-paused",
        description: "Node, a backlog of 30,000 tasks beside 100,000 of a paused task, 100 slots",
        method: Method::Queue(BesidePaused(100_000)),
        targets: &[(Client(BesidePaused(0)), Throughput, AtLeast(0.9))],
        ..Row::QUEUE
    },
    Row {
        name: "fleet-20",
        description: "Node, 20 workers, 200 tasks, 30,000 jobs of 1 KB with a key and a time limit",
        method: Method::Queue(Library::Fleet(20)),
        targets: &[(Client(Library::BullMqFleet(20)), Throughput, AtLeast(1.5))],
        ..FLEET
    },
    Row {
        name: "fleet-200",
        description: "Like fleet-20, with 200 workers",
        method: Method::Queue(Library::Fleet(200)),
        targets: &[(Client(Library::BullMqFleet(200)), Throughput, AtLeast(1.5))],
        ..FLEET
    },
    Row {
        name: "outbox-keys",
        description: "Node, relaying 30,000 rows with keys from PostgreSQL",
        method: Method::Queue(Library::KeyedOutbox),
        targets: &[(TenthOfTasks, Throughput, AtLeast(10.0 / 12.0))],
        ..Row::QUEUE
    },
    Row {
        name: "fan-in-node",
        description: "Node, a fan-in of 10,000 parts, `app.worker()` with 100 slots",
        method: Method::Queue(Workflow(FanIn)),
        nodes: 10_000,
        targets: &[
            (Client(Workflow(Independent)), Throughput, AtLeast(0.9)),
            (Client(BullMqFlow(FanIn)), Throughput, AtLeast(1.0)),
        ],
        ..Row::QUEUE
    },
    Row {
        name: "chain-node",
        description: "Node, a chain of 1,000 steps, `app.worker()` with 100 slots",
        method: Method::Queue(Workflow(Chain)),
        nodes: 1_000,
        targets: &[(Client(BullMqFlow(Chain)), Throughput, AtLeast(1.0))],
        ..Row::QUEUE
    },
    Row {
        name: "tasks-million",
        description: "Node, a backlog of 1,000,000 tasks, `app.worker()` with 100 slots",
        method: Method::Queue(NodeTasks),
        nodes: 1_000_000,
        rounds: 2,
        targets: &[(TenthOfTasks, Throughput, AtLeast(0.9)), (TenthOfTasks, SubmitRate, Any)],
        ..Row::QUEUE
    },
    Row {
        name: "old-queue",
        description: "Rust, 40 submitters on a queue with retention and 4,000,000 kept results",
        method: Method::OldQueue { restarts: false },
        targets: &[(EmptyQueue, Throughput, AtLeast(0.9)), (EmptyQueue, Longest, MaxOverhead(1e5))],
        ..OLD_QUEUE
    },
    Row {
        name: "old-restart",
        description: "like old-queue, but the server is killed and restarted; no session expires",
        method: Method::OldQueue { restarts: true },
        targets: &[(EmptyQueue, Throughput, Any), (EmptyQueue, Longest, Any)],
        ..OLD_QUEUE
    },
];
