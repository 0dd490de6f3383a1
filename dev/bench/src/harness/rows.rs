//! The benchmarks and their targets. Each benchmark is one row of the result table.

use pinfold_bench::{Burst, Workload};

use super::cluster::Kind;
use super::library::Engine;
use super::library::Library::{self, Workflow};
use super::library::Shape::{Chain, FanIn, Independent};
use super::target::Baseline::{self, *};
use super::target::Bound::{Any, AtLeast, AtMost, MaxOverhead};
use super::target::Metric::*;
use super::target::Target;

/// The procedure that measures a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    /// Runs a workload of the load generator.
    Load(Workload),
    /// Times the start of a server that has `nodes` znodes.
    Start,
    /// Times the first accepted write after the leader is killed.
    Failover,
    /// Runs the `steady` workload with and without snapshots of `nodes` znodes.
    Snapshots,
    /// Runs the `steady` workload with and without bursts of size `nodes`.
    Burst(Burst),
    /// Runs the `steady` workload while a follower catches up. The follower has missed the creation
    /// of `nodes` znodes.
    CatchUp,
    /// Runs the benchmark program of this library, and the program of each library that the row's
    /// targets name.
    Client(Library),
    /// Submits and drains `nodes` tasks with this library, and with each of the row's baselines.
    /// `window` is the worker's concurrency.
    Backlog(Library),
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
    pub(super) sessions: usize,
    /// The number of operations in flight per session.
    pub(super) window: usize,
    pub(super) bytes: usize,
    pub(super) nodes: u64,
    /// Whether the row is measured in a single round. This is necessary if a round permanently
    /// changes the server's memory use.
    pub(super) single_round: bool,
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
        single_round: false,
        targets: &[],
    };

    pub(super) fn baselines(&self) -> impl Iterator<Item = Baseline> {
        self.targets.iter().map(|(baseline, _, _)| *baseline)
    }

    /// Returns the servers that the row's baselines need. A server can appear more than once.
    pub(super) fn servers_to_compare(&self) -> impl Iterator<Item = Kind> {
        self.baselines().filter_map(|baseline| match baseline {
            Server(kind) => Some(kind),
            _ => baseline.library().and_then(Library::server),
        })
    }
}

const ZOOKEEPER: Baseline = Server(Kind::ZooKeeper);
const ETCD: Baseline = Server(Kind::Etcd);
const NULL: Baseline = Server(Kind::Null);
const SYNCING_NULL: Baseline = Server(Kind::SyncingNull);

/// The defaults for the rows that compare client libraries.
const GETS: Row = Row { sessions: 1, window: 1000, ..Row::DEFAULT };
const WRITES: &[Target] = &[
    (ZOOKEEPER, Throughput, AtLeast(5.0)),
    (ZOOKEEPER, P99, AtMost(1.0 / 3.0)),
    (ZOOKEEPER, ServerCpu, AtMost(1.0 / 7.0)),
    (ETCD, Throughput, Any),
    (ETCD, P99, Any),
    (ETCD, ServerCpu, Any),
    (SYNCING_NULL, Throughput, AtLeast(0.7)),
];
const FANOUT: &[Target] = &[
    (ZOOKEEPER, Median, AtMost(1.0 / 3.0)),
    (ZOOKEEPER, ServerCpu, AtMost(0.2)),
    (ETCD, Median, Any),
    (ETCD, ServerCpu, Any),
    (NULL, Median, Any),
    (NULL, ServerCpu, AtMost(1.2)),
];

const BURSTS: &[Target] = &[(Undisturbed, P999, AtMost(1.5)), (ZOOKEEPER, P999, AtMost(1.0))];

const PYTHON: &[Target] = &[
    (Client(Library::KazooAsync), Throughput, AtLeast(4.0)),
    (Client(Library::KazooAsync), ClientCpu, AtMost(0.1)),
];

/// The defaults for the rows that compare task queues. A task counts as complete when its result is
/// committed.
const QUEUE: Row = Row { window: 100, bytes: 100, ..GETS };

const BACKLOG: Row = Row { nodes: 50_000, ..QUEUE };

const NODE_TASKS: &[Target] = &[
    (Client(Library::BullMq), Throughput, AtLeast(1.4)),
    (Client(Library::BullMq), SubmitRate, AtLeast(4.0)),
    (Client(Library::BullMq), Median, Any),
    (Client(Library::DurableBullMq), Throughput, Any),
    (Client(Library::DurableBullMq), SubmitRate, Any),
    (Client(Library::DurableBullMq), Median, AtMost(0.8)),
];

const ENSEMBLE_TASKS: &[Target] = &[
    (OneServer, Throughput, AtLeast(0.5)),
    (OneServer, SubmitRate, Any),
    (OneServer, Median, Any),
];

const OLD_QUEUE: Row = Row { sessions: 40, window: 4, nodes: 4_000_000, ..QUEUE };

const LIMITED_TASKS: &[Target] = &[(Client(Library::RustTasks), Throughput, AtLeast(0.9))];

const LOCKS: Row = Row { window: 1, ..QUEUE };

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "set",
        description: "durable setData of 1 KiB, 64 sessions x 16 in flight",
        method: Method::Load(Workload::Set),
        targets: WRITES,
        ..Row::DEFAULT
    },
    Row {
        name: "create",
        description: "durable create of 1 KiB, 64 sessions x 16 in flight",
        method: Method::Load(Workload::Create),
        targets: WRITES,
        ..Row::DEFAULT
    },
    Row {
        name: "set-one",
        description: "durable setData of 1 KiB, one request at a time",
        method: Method::Load(Workload::Set),
        sessions: 1,
        window: 1,
        targets: &[
            (ZOOKEEPER, ServerCpu, AtMost(1.0 / 3.0)),
            (NULL, Median, Any),
            (SyncLoop, Median, AtMost(1.7)),
        ],
        ..Row::DEFAULT
    },
    Row {
        name: "get",
        description: "getData of 1 KiB, 64 sessions x 16 in flight",
        targets: &[
            (ZOOKEEPER, Throughput, AtLeast(3.0)),
            (ZOOKEEPER, ServerCpu, AtMost(1.0 / 6.0)),
            (NULL, Throughput, AtLeast(0.8)),
        ],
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
        name: "watch-1000",
        description: "time from a write to its last event, 1,000 watching sessions",
        method: Method::Load(Workload::Watch),
        sessions: 1000,
        bytes: 100,
        targets: FANOUT,
        ..Row::DEFAULT
    },
    Row {
        name: "watch-10000",
        description: "time from a write to its last event, 10,000 watching sessions",
        method: Method::Load(Workload::Watch),
        sessions: 10_000,
        bytes: 100,
        targets: FANOUT,
        ..Row::DEFAULT
    },
    Row {
        name: "churn",
        description: "opening and closing sessions, 64 at a time",
        method: Method::Load(Workload::Churn),
        targets: &[
            (ZOOKEEPER, Throughput, AtLeast(3.0)),
            (ZOOKEEPER, ServerCpu, AtMost(0.2)),
            (SYNCING_NULL, Throughput, AtLeast(0.6)),
        ],
        ..Row::DEFAULT
    },
    Row {
        name: "idle",
        description: "5,000 idle sessions",
        method: Method::Load(Workload::Idle),
        sessions: 5000,
        single_round: true,
        targets: &[(ZOOKEEPER, AddedMemory, AtMost(0.25))],
        ..Row::DEFAULT
    },
    Row {
        name: "fill",
        description: "1,000,000 znodes of 100 bytes",
        method: Method::Load(Workload::Fill),
        bytes: 100,
        nodes: 1_000_000,
        single_round: true,
        targets: &[(ZOOKEEPER, Memory, AtMost(0.25))],
        ..Row::DEFAULT
    },
    Row {
        name: "snapshot",
        description: "steady load during snapshots of 1,000,000 znodes",
        method: Method::Snapshots,
        nodes: 1_000_000,
        targets: &[(Undisturbed, P999, AtMost(1.5))],
        ..Row::DEFAULT
    },
    Row {
        name: "delete",
        description: "steady load while a client deletes 100,000 znodes one by one",
        method: Method::Burst(Burst::Delete),
        nodes: 100_000,
        targets: BURSTS,
        ..Row::DEFAULT
    },
    Row {
        name: "end",
        description: "steady load while a session with 100,000 ephemeral znodes closes",
        method: Method::Burst(Burst::CloseSession),
        nodes: 100_000,
        targets: BURSTS,
        ..Row::DEFAULT
    },
    Row {
        name: "return",
        description: "steady load while 10,000 clients reconnect at once",
        method: Method::Burst(Burst::Reconnect),
        nodes: 10_000,
        targets: &[(Undisturbed, P999, AtMost(1.5)), (NULL, P999, AtMost(1.2))],
        ..Row::DEFAULT
    },
    Row {
        name: "catch-up",
        description: "steady load on 3 servers while a follower catches up on 1,000,000 znodes",
        method: Method::CatchUp,
        nodes: 1_000_000,
        servers: 3,
        targets: &[(Undisturbed, P999, AtMost(1.5))],
        ..Row::DEFAULT
    },
    Row {
        name: "purge",
        description: "steady load with 4 KiB znodes while old snapshots and logs are purged",
        method: Method::Snapshots,
        bytes: 4096,
        nodes: 1000,
        targets: &[(Undisturbed, P999, AtMost(1.5))],
        ..Row::DEFAULT
    },
    Row {
        name: "start",
        description: "time from start to first reply, empty server",
        method: Method::Start,
        targets: &[(ZOOKEEPER, Median, AtMost(0.05))],
        ..Row::DEFAULT
    },
    Row {
        name: "start-full",
        description: "time from restart after SIGKILL to first reply, 1,000,000 znodes of 100 \
                      bytes",
        method: Method::Start,
        nodes: 1_000_000,
        targets: &[(ZOOKEEPER, Median, AtMost(1.0 / 6.0))],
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
        name: "py-asyncio",
        description: "Python with asyncio, 1,000 gets of 1 KiB in flight",
        method: Method::Client(Library::Asyncio),
        targets: PYTHON,
        ..GETS
    },
    Row {
        name: "py-pipeline",
        description: "Python without asyncio, 1,000 gets of 1 KiB in flight",
        method: Method::Client(Library::Pipeline),
        targets: PYTHON,
        ..GETS
    },
    Row {
        name: "py-one",
        description: "Python, one get of 1 KiB at a time",
        method: Method::Client(Library::Python),
        window: 1,
        targets: &[
            (Client(Library::KazooSync), Throughput, AtLeast(5.0)),
            (Client(Library::KazooSync), ClientCpu, AtMost(0.25)),
        ],
        ..GETS
    },
    Row {
        name: "node",
        description: "Node, 1,000 gets of 1 KiB in flight",
        method: Method::Client(Library::Node),
        targets: &[
            (Client(Library::NodeZookeeperClient), Throughput, AtLeast(2.0)),
            (Client(Library::NodeZookeeperClient), ClientCpu, AtMost(0.25)),
        ],
        ..GETS
    },
    Row {
        name: "node-one",
        description: "Node, one get of 1 KiB at a time",
        method: Method::Client(Library::Node),
        window: 1,
        targets: &[
            (Client(Library::NodeZookeeperClient), Throughput, AtLeast(1.3)),
            (Client(Library::NodeZookeeperClient), ClientCpu, Any),
        ],
        ..GETS
    },
    Row {
        name: "c",
        description: "C, 1,000 gets of 1 KiB in flight",
        method: Method::Client(Library::C),
        targets: &[
            (Client(Library::ZookeeperMt), Throughput, AtLeast(1.5)),
            (Client(Library::ZookeeperMt), ClientCpu, AtMost(0.25)),
        ],
        ..GETS
    },
    Row {
        name: "c-one",
        description: "C, one get of 1 KiB at a time",
        method: Method::Client(Library::C),
        window: 1,
        targets: &[
            (Client(Library::ZookeeperMt), Throughput, AtLeast(1.5)),
            (Client(Library::ZookeeperMt), ClientCpu, AtMost(0.25)),
        ],
        ..GETS
    },
    Row {
        name: "over-python",
        description: "overhead of a pipelined get in Python compared with Rust",
        method: Method::Client(Library::Asyncio),
        targets: &[(Client(Library::Rust), ClientCpu, MaxOverhead(4.0))],
        ..GETS
    },
    Row {
        name: "over-node",
        description: "overhead of a pipelined get in Node compared with Rust",
        method: Method::Client(Library::Node),
        targets: &[(Client(Library::Rust), ClientCpu, MaxOverhead(2.5))],
        ..GETS
    },
    Row {
        name: "over-c",
        description: "overhead of a pipelined get in C compared with Rust",
        method: Method::Client(Library::C),
        targets: &[(Client(Library::Rust), ClientCpu, MaxOverhead(0.3))],
        ..GETS
    },
    Row {
        name: "tasks-node",
        description: "Node, a backlog of 50,000 tasks, `app.worker()` with concurrency 100",
        method: Method::Backlog(Library::NodeTasks),
        targets: NODE_TASKS,
        ..BACKLOG
    },
    Row {
        name: "tasks-node-work",
        description: "Node, a backlog of 50,000 tasks, `pinfold work -p 1 -c 100`",
        method: Method::Backlog(Library::NodeWork),
        targets: NODE_TASKS,
        ..BACKLOG
    },
    Row {
        name: "tasks-node-3",
        description: "Node, a backlog of 50,000 tasks, one worker with concurrency 100, 3 servers",
        method: Method::Backlog(Library::NodeTasks),
        servers: 3,
        targets: ENSEMBLE_TASKS,
        ..BACKLOG
    },
    Row {
        name: "tasks-c",
        description: "C, a backlog of 50,000 tasks, `pinfold_app_work` with 100 threads",
        method: Method::Backlog(Library::CTasks),
        targets: &[
            (Client(Library::NodeTasks), Throughput, AtLeast(1.0)),
            (Client(Library::NodeTasks), Median, Any),
        ],
        ..BACKLOG
    },
    Row {
        name: "tasks-python",
        description: "Python, a backlog of 50,000 tasks, `pinfold work` with a process per core",
        method: Method::Backlog(Library::PythonTasks),
        targets: &[
            (Client(Library::Celery), Throughput, AtLeast(8.0)),
            (Client(Library::Celery), SubmitRate, Any),
            (Client(Library::Celery), Median, Any),
            (Client(Library::Dramatiq), Throughput, AtLeast(1.0)),
            (Client(Library::Dramatiq), SubmitRate, Any),
            (Client(Library::Dramatiq), Median, Any),
        ],
        ..BACKLOG
    },
    Row {
        name: "tasks-python-3",
        description: "Python, a backlog of 50,000 tasks, `pinfold work`, 3 servers",
        method: Method::Backlog(Library::PythonTasks),
        servers: 3,
        targets: ENSEMBLE_TASKS,
        ..BACKLOG
    },
    Row {
        name: "tasks-million",
        description: "Node, a backlog of 1,000,000 tasks, one worker with concurrency 100",
        method: Method::Backlog(Library::NodeTasks),
        nodes: 1_000_000,
        targets: &[(TenthOfTasks, Throughput, AtLeast(0.9)), (TenthOfTasks, SubmitRate, Any)],
        ..BACKLOG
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
    Row {
        name: "work-python",
        description: "`pinfold work` and a prefork pool, 100 tasks in flight, 4 processes",
        method: Method::Client(Library::PythonWork),
        targets: &[(Client(Library::CeleryWork), Throughput, AtLeast(5.0))],
        ..QUEUE
    },
    Row {
        name: "fan-in-node",
        description: "Node, a fan-in of 10,000 parts, one worker with concurrency 100",
        method: Method::Client(Workflow(Engine::Node, FanIn)),
        window: 10_000,
        targets: &[
            (Client(Workflow(Engine::Node, Independent)), Throughput, AtLeast(0.9)),
            (Client(Workflow(Engine::BullMq, FanIn)), Throughput, AtLeast(1.0)),
        ],
        ..QUEUE
    },
    Row {
        name: "chain-node",
        description: "Node, a chain of 1,000 steps, one worker with concurrency 100",
        method: Method::Client(Workflow(Engine::Node, Chain)),
        window: 1_000,
        targets: &[(Client(Workflow(Engine::BullMq, Chain)), Throughput, AtLeast(1.0))],
        ..QUEUE
    },
    Row {
        name: "fan-in-python",
        description: "Python, a fan-in of 10,000 parts, `pinfold work` with 4 processes",
        method: Method::Client(Workflow(Engine::Python, FanIn)),
        window: 10_000,
        targets: &[
            (Client(Workflow(Engine::Python, Independent)), Throughput, AtLeast(0.9)),
            (Client(Workflow(Engine::Celery, FanIn)), Throughput, AtLeast(1.0)),
        ],
        ..QUEUE
    },
    Row {
        name: "chain-python",
        description: "Python, a chain of 1,000 steps, `pinfold work` with 4 processes",
        method: Method::Client(Workflow(Engine::Python, Chain)),
        window: 1_000,
        targets: &[(Client(Workflow(Engine::Celery, Chain)), Throughput, AtLeast(1.0))],
        ..QUEUE
    },
    Row {
        name: "limit-running",
        description: "Rust task queue with `max_running` on 10,000 keys, 100 tasks in flight",
        method: Method::Client(Library::RustMaxRunning),
        targets: LIMITED_TASKS,
        ..QUEUE
    },
    Row {
        name: "limit-starts",
        description: "Rust task queue with `max_starts` on 10,000 keys, 100 tasks in flight",
        method: Method::Client(Library::RustMaxStarts),
        targets: LIMITED_TASKS,
        ..QUEUE
    },
    Row {
        name: "lock-python",
        description: "Python, acquiring and releasing an uncontended lock",
        method: Method::Client(Library::PythonLock),
        targets: &[(Client(Library::KazooLock), Throughput, AtLeast(5.0))],
        ..LOCKS
    },
    Row {
        name: "lock-rust",
        description: "Rust, acquiring and releasing an uncontended lock",
        method: Method::Client(Library::RustLock),
        targets: &[(Client(Library::EtcdLock), Throughput, AtLeast(2.0))],
        ..LOCKS
    },
];
