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
    /// Runs a backlog, a workflow or an operation of `nodes` jobs with this library, and with each
    /// of the row's baselines. `window` is the worker's concurrency.
    Queue(Library),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) method: Method,
    /// The name of a job's value or of an operation, in the tables of the programs in `peers`.
    pub(super) case: &'static str,
    pub(super) servers: usize,
    pub(super) sessions: usize,
    /// The number of operations in flight per session.
    pub(super) window: usize,
    /// The size of a znode or a text. For a `case` with lines or items, it is their number.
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
        case: "text",
        servers: 1,
        sessions: 64,
        window: 16,
        bytes: 1024,
        nodes: 0,
        rounds: 3,
        targets: &[],
    };

    /// The defaults for the rows that compare job queues. A job counts as complete when its
    /// result is committed.
    pub(super) const QUEUE: Row =
        Row { sessions: 1, window: 100, bytes: 100, nodes: 30_000, rounds: 7, ..Row::DEFAULT };

    /// The defaults for the rows about the values of Python's jobs.
    const PYTHON_VALUES: Row = Row {
        method: Method::Queue(PythonJobs),
        rounds: 3,
        targets: &[(JsonText, JobCpu, AtMost(2.0))],
        ..Row::QUEUE
    };

    /// The defaults for the rows about Pydantic's orders.
    const ORDERS: Row = Row {
        case: "order",
        targets: &[
            (Client(Celery), JobCpu, AtMost(1.0)),
            (Client(Dramatiq), JobCpu, Any),
            (JsonText, JobCpu, AtMost(1.5)),
        ],
        ..Row::PYTHON_VALUES
    };

    /// The defaults for the rows about the values and options of Node's jobs.
    const NODE_VALUES: Row = Row {
        method: Method::Queue(NodeJobs),
        rounds: 3,
        targets: &[(Client(BullMq), JobCpu, AtMost(2.0)), (Client(BullMq), Throughput, Any)],
        ..Row::QUEUE
    };

    /// The defaults for the rows about Node's objects.
    const OBJECTS: Row = Row {
        case: "order",
        targets: &[(Client(BullMq), JobCpu, Any), (JsonText, JobCpu, AtMost(2.0))],
        ..Row::NODE_VALUES
    };

    /// The defaults for the rows that time one operation on many jobs.
    const BULK: Row = Row {
        method: Method::Queue(NodeOperation),
        nodes: 10_000,
        rounds: 3,
        targets: &[(Client(BullMqOperation), Throughput, AtLeast(0.5))],
        ..Row::QUEUE
    };

    /// The defaults for the crowded recipes. Ten times the size may cost 15 times as much.
    const CROWDED: Row = Row { targets: &[(TenthOfSize, Throughput, AtLeast(0.67))], ..Row::BULK };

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
        description: "Node, a backlog of 30,000 jobs, `app.worker()` with 100 slots",
        method: Method::Queue(NodeJobs),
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
        description: "Node, a backlog of 30,000 jobs, `pinfold work -p 1 -c 100`",
        method: Method::Queue(NodeWork),
        targets: &[(Client(BullMq), Throughput, AtLeast(1.6)), (Client(BullMq), TotalCpu, Any)],
        ..Row::QUEUE
    },
    Row {
        name: "tasks-node-3",
        description: "Node, a backlog of 30,000 jobs, `app.worker()` with 100 slots, 3 servers",
        method: Method::Queue(NodeJobs),
        servers: 3,
        targets: &[(OneServer, Throughput, AtLeast(0.5)), (OneServer, SubmitRate, Any)],
        ..Row::QUEUE
    },
    Row {
        name: "tasks-node-2000",
        description: "Node, a backlog of 30,000 jobs, `app.worker()` with 2,000 slots",
        method: Method::Queue(NodeJobs),
        window: 2000,
        targets: &[
            (Client(River), Throughput, AtLeast(1.8)),
            (Client(GraphileWorker), Throughput, AtLeast(1.0)),
        ],
        ..Row::QUEUE
    },
    Row {
        name: "tasks-python",
        description: "Python, a backlog of 30,000 jobs, `pinfold work` with a process per core",
        method: Method::Queue(PythonJobs),
        targets: &[
            (Client(Celery), Throughput, Any),
            (Client(Celery), JobCpu, Any),
            (Client(Dramatiq), Throughput, AtLeast(2.5)),
            (Client(Dramatiq), JobCpu, Any),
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
        name: "order-20",
        description: "Python, a Pydantic order of 20 lines",
        bytes: 20,
        nodes: 5_000,
        ..Row::ORDERS
    },
    Row {
        name: "order-200",
        description: "Python, a Pydantic order of 200 lines",
        bytes: 200,
        nodes: 1_500,
        ..Row::ORDERS
    },
    Row {
        name: "order-1000",
        description: "Python, a Pydantic order of 1,000 lines",
        bytes: 1_000,
        nodes: 400,
        ..Row::ORDERS
    },
    Row {
        name: "order-checked",
        description: "Python, a Pydantic order of 200 lines with constraints and a union",
        case: "checked order",
        bytes: 200,
        nodes: 1_000,
        ..Row::PYTHON_VALUES
    },
    Row {
        name: "order-loose",
        description: "Python, a Pydantic order of 200 lines with a UUID in a `dict[str, Any]`",
        case: "loose order",
        bytes: 200,
        nodes: 1_000,
        ..Row::PYTHON_VALUES
    },
    Row {
        name: "dataclass",
        description: "Python, an order of 200 lines as dataclasses",
        case: "dataclass",
        bytes: 200,
        nodes: 1_000,
        ..Row::PYTHON_VALUES
    },
    Row {
        name: "numbers",
        description: "Python, a `list[int]` of 10,000 numbers",
        case: "numbers",
        bytes: 10_000,
        nodes: 500,
        ..Row::PYTHON_VALUES
    },
    Row {
        name: "dicts",
        description: "Python, 1,000 dicts without an annotation",
        case: "dicts",
        bytes: 1_000,
        nodes: 400,
        ..Row::PYTHON_VALUES
    },
    Row {
        name: "objects-20",
        description: "Node, an order of 20 lines as plain objects",
        bytes: 20,
        nodes: 15_000,
        ..Row::OBJECTS
    },
    Row {
        name: "objects-200",
        description: "Node, an order of 200 lines as plain objects",
        bytes: 200,
        nodes: 4_000,
        ..Row::OBJECTS
    },
    Row {
        name: "objects-1000",
        description: "Node, an order of 1,000 lines as plain objects",
        bytes: 1_000,
        nodes: 1_000,
        ..Row::OBJECTS
    },
    Row {
        name: "payload-20k",
        description: "Node, payloads and results of 20 KB",
        bytes: 20_000,
        nodes: 5_000,
        ..Row::NODE_VALUES
    },
    Row {
        name: "payload-500k",
        description: "Node, payloads and results of 500 KB",
        bytes: 500_000,
        nodes: 200,
        ..Row::NODE_VALUES
    },
    Row {
        name: "options",
        description: "Node, jobs with a key, a priority and a backoff",
        case: "options",
        nodes: 15_000,
        ..Row::NODE_VALUES
    },
    Row {
        name: "fan-in",
        description: "Node, a workflow in which one job receives 5,000 results",
        case: "fan-in",
        nodes: 5_000,
        ..Row::BULK
    },
    Row {
        name: "purge",
        description: "Node, a purge of 10,000 waiting jobs",
        case: "purge",
        ..Row::BULK
    },
    Row {
        name: "retry",
        description: "Node, a retry of 10,000 failed jobs",
        case: "retry",
        ..Row::BULK
    },
    Row {
        name: "existing-keys",
        description: "Node, a bulk submit of 10,000 existing keys",
        case: "existing keys",
        ..Row::BULK
    },
    Row {
        name: "crowded-lock",
        description: "Node, a lock that passes through 2,000 waiting contenders",
        case: "lock",
        nodes: 2_000,
        ..Row::CROWDED
    },
    Row {
        name: "crowded-barrier",
        description: "Node, a double barrier with 1,000 members",
        case: "barrier",
        nodes: 1_000,
        ..Row::CROWDED
    },
    Row {
        name: "crowded-queue",
        description: "Node, a `put` and a `take` for each of a queue's 10,000 items",
        case: "queue",
        ..Row::CROWDED
    },
    Row {
        name: "tasks-million",
        description: "Node, a backlog of 1,000,000 jobs, `app.worker()` with 100 slots",
        method: Method::Queue(NodeJobs),
        nodes: 1_000_000,
        rounds: 2,
        targets: &[(TenthOfSize, Throughput, AtLeast(0.9)), (TenthOfSize, SubmitRate, Any)],
        ..Row::QUEUE
    },
];
