//! Locks, elections, barriers, groups and partitioners, and the holds that they grant.

use super::{INHERITED_INBOX, OWN_INBOX, PATH, RECIPE, cancellable};
use crate::node::recipes::model::Decoder::{Expression, Function};
use crate::node::recipes::model::Source::{Converted, Field, Value};
use crate::node::recipes::model::{Call, Class, Method, Source};

const LAYOUT: (&str, Source) = ("layout", Value("this.#layout"));
const REMOVE_WHEN_EMPTY: (&str, Source) = ("remove_when_empty", Value("this.#removeWhenEmpty"));
const READ: Source = Value("\"read\"");
const WRITE: Source = Value("\"write\"");

pub(super) fn classes() -> Vec<Class> {
    vec![
        lock(),
        read_write_lock(),
        semaphore(),
        hold(),
        election(),
        leadership(),
        barrier(),
        double_barrier(),
        round(),
        group(),
        membership(),
        partitioner(),
    ]
}

/// Returns a method that waits for a hold.
fn acquire(name: &'static str, operation: &str) -> Method {
    Method::new(name, operation)
        .options("TimedOptions", "TIMED")
        .call(Call::Through("acquire"))
        .returns("Hold")
        .note("`await using` releases the hold at the end of the block.")
}

/// Returns a method that makes one attempt to acquire a hold.
fn try_acquire(name: &'static str, operation: &str) -> Method {
    Method::new(name, operation)
        .options("TimedOptions", "TIMED")
        .call(Call::Through("tryAcquire"))
        .with("wait_ms", Value("0"))
}

/// Returns a method that is another name for `Held.release`.
fn release(name: &'static str, operation: &str) -> Method {
    Method::new(name, operation).call(Call::Delegated("this.release()"))
}

fn lock() -> Class {
    Class {
        name: "Lock",
        file: "lock.ts",
        inbox: OWN_INBOX,
        sources: &[PATH, LAYOUT, REMOVE_WHEN_EMPTY],
        methods: vec![
            acquire("acquire", "lock_acquire"),
            try_acquire("tryAcquire", "lock_acquire").summary(
                "Acquires the lock if it is free and no client is waiting. Otherwise, returns \
                 null.",
            ),
        ],
    }
}

fn read_write_lock() -> Class {
    const ACQUIRE: &str = "read_write_lock_acquire";
    Class {
        name: "ReadWriteLock",
        file: "lock.ts",
        inbox: OWN_INBOX,
        sources: &[PATH, LAYOUT, REMOVE_WHEN_EMPTY],
        methods: vec![
            acquire("read", ACQUIRE)
                .with("mode", READ)
                .summary("Acquires the lock for reading, after all writers ahead in the queue."),
            acquire("write", ACQUIRE).with("mode", WRITE).summary(
                "Acquires the lock for writing, after all readers and writers ahead in the queue.",
            ),
            try_acquire("tryRead", ACQUIRE).with("mode", READ).summary(
                "Acquires the lock for reading if no writer holds it or is waiting. Otherwise, \
                 returns null.",
            ),
            try_acquire("tryWrite", ACQUIRE).with("mode", WRITE).summary(
                "Acquires the lock for writing if it is free and no client is waiting. Otherwise, \
                 returns null.",
            ),
        ],
    }
}

fn semaphore() -> Class {
    Class {
        name: "Semaphore",
        file: "lock.ts",
        inbox: OWN_INBOX,
        sources: &[PATH, ("permits", Field), REMOVE_WHEN_EMPTY],
        methods: vec![
            acquire("acquire", "semaphore_acquire"),
            try_acquire("tryAcquire", "semaphore_acquire")
                .summary("Acquires a permit if one is free. Otherwise, returns null."),
        ],
    }
}

fn hold() -> Class {
    Class {
        name: "Hold",
        file: "hold.ts",
        inbox: INHERITED_INBOX,
        sources: &[RECIPE],
        methods: vec![],
    }
}

fn election() -> Class {
    let data = Converted {
        declaration: "data?: DataLike",
        doc: None,
        value: "argument.bytes(\"data\", data === undefined ? \"\" : data)",
    };
    Class {
        name: "LeaderElection",
        file: "election.ts",
        inbox: OWN_INBOX,
        sources: &[PATH, LAYOUT, ("priority", Value("this.#checkedPriority()"))],
        methods: vec![
            Method::new("campaign", "election_campaign")
                .with("data", data)
                .options("Pick<AcquireOptions, \"signal\">", "SIGNAL")
                .returns("Leadership")
                .decoder(Function("this.#won")),
        ],
    }
}

fn leadership() -> Class {
    Class {
        name: "Leadership",
        file: "hold.ts",
        inbox: INHERITED_INBOX,
        sources: &[RECIPE],
        methods: vec![release("resign", "election_resign")],
    }
}

fn barrier() -> Class {
    Class {
        name: "Barrier",
        file: "barrier.ts",
        inbox: OWN_INBOX,
        sources: &[PATH],
        methods: vec![cancellable("wait", "barrier_wait")],
    }
}

fn double_barrier() -> Class {
    let round = "new Round(this.#inbox, value[1] as number, \"double_barrier_leave\")";
    Class {
        name: "DoubleBarrier",
        file: "barrier.ts",
        inbox: OWN_INBOX,
        sources: &[PATH, ("members", Field)],
        methods: vec![
            cancellable("enter", "double_barrier_enter")
                .returns("Round")
                .decoder(Expression(round))
                .note("`await using` leaves the round at the end of the block."),
        ],
    }
}

fn round() -> Class {
    Class {
        name: "Round",
        file: "barrier.ts",
        inbox: INHERITED_INBOX,
        sources: &[RECIPE],
        methods: vec![release("leave", "double_barrier_leave")],
    }
}

fn group() -> Class {
    Class {
        name: "Group",
        file: "group.ts",
        inbox: OWN_INBOX,
        sources: &[PATH],
        methods: vec![
            Method::new("join", "group_join")
                .options("JoinOptions", "JOIN")
                .returns("Membership")
                .decoder(Expression("new Membership(this.#inbox, value)"))
                .note("`await using` leaves the group at the end of the block."),
        ],
    }
}

fn membership() -> Class {
    Class {
        name: "Membership",
        file: "group.ts",
        inbox: INHERITED_INBOX,
        sources: &[RECIPE],
        methods: vec![release("leave", "group_leave")],
    }
}

fn partitioner() -> Class {
    Class {
        name: "Partitioner",
        file: "partitioner.ts",
        inbox: INHERITED_INBOX,
        sources: &[RECIPE],
        methods: vec![],
    }
}
