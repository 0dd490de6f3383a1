//! The benchmarks and their targets. Each benchmark is one row of the result table.

use pinfold_bench::Workload;

use super::cluster::Kind;
use super::library::Library::{self, *};
use super::target::Baseline::{self, *};
use super::target::Bound::{Any, AtLeast, AtMost};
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
    /// Runs a backlog or a chain of `nodes` tasks with this library, and with each of the row's
    /// baselines. `window` is the worker's concurrency.
    Queue(Library),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) method: Method,
    pub(super) servers: usize,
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
        name: "chain-node",
        description: "Node, a chain of 1,000 steps, `app.worker()` with 100 slots",
        method: Method::Queue(NodeChain),
        nodes: 1_000,
        targets: &[(Client(BullMqChain), Throughput, AtLeast(1.0))],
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
];
