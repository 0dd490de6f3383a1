//! Counters, queues, caches, persistent nodes and the functions for trees.

use super::{FUNCTIONS, INHERITED_INBOX, OWN_INBOX, PATH, RECIPE};
use crate::node::recipes::model::Decoder::{Expression, Function};
use crate::node::recipes::model::Source::{Converted, Omitted, Required, Value};
use crate::node::recipes::model::{Call, Class, Form, Method, Source};

/// The path of a `Queue` or a `PriorityQueue`, which their base class keeps.
const QUEUE_PATH: (&str, Source) = ("path", Value("...this.args()"));

pub(super) fn classes() -> Vec<Class> {
    vec![
        counter(),
        items(),
        queue(),
        priority_queue(),
        locking_queue(),
        tree_cache(),
        persistent_node(),
        tree(),
    ]
}

/// Returns a method that waits for an item.
fn wait_for(name: &'static str, operation: &str) -> Method {
    Method::new(name, operation)
        .options("Pick<TimedOptions, \"signal\" | \"timeoutMs\">", "LIMITED")
        .call(Call::Within)
}

/// Returns a method that counts items, with a `number` instead of a `bigint`.
fn length(operation: &str) -> Method {
    Method::new("length", operation).returns("number").decoder(Function("record.length"))
}

fn counter() -> Class {
    Class {
        name: "Counter",
        file: "counter.ts",
        inbox: OWN_INBOX,
        sources: &[PATH],
        methods: vec![],
    }
}

fn items() -> Class {
    let item = Converted {
        declaration: "item: QueueItem",
        doc: Some("An item that `take` or `tryTake` has returned."),
        value: "argument.text(\"item.path\", argument.object(\"item\", item).path)",
    };
    Class {
        name: "Items",
        file: "queue.ts",
        inbox: INHERITED_INBOX,
        sources: &[QUEUE_PATH],
        methods: vec![
            wait_for("take", "queue_take").returns("QueueItem"),
            Method::new("tryTake", "queue_take")
                .with("wait_ms", Value("0"))
                .summary("Removes and returns the first item, or returns null if there is none."),
            Method::new("putBack", "queue_put_back")
                .with("item", item)
                .with("data", Value("argument.bytes(\"item.data\", item.data)")),
            Method::new("peek", "queue_peek"),
            length("queue_length"),
        ],
    }
}

fn queue() -> Class {
    Class {
        name: "Queue",
        file: "queue.ts",
        inbox: INHERITED_INBOX,
        sources: &[QUEUE_PATH, ("priority", Omitted)],
        methods: vec![],
    }
}

fn priority_queue() -> Class {
    Class { name: "PriorityQueue", sources: &[QUEUE_PATH, ("priority", Required)], ..queue() }
}

fn locking_queue() -> Class {
    Class {
        name: "LockingQueue",
        file: "locking-queue.ts",
        inbox: OWN_INBOX,
        sources: &[PATH],
        methods: vec![
            Method::new("put", "locking_queue_put").options("PutOptions", "PUT"),
            Method::new("putMany", "locking_queue_put_many").options("PutOptions", "PUT"),
            wait_for("consume", "locking_queue_consume")
                .returns("Consumption")
                .decoder(Function("this.#consumption"))
                .note(
                    "Call `complete` when the item is done. Otherwise, `await using` returns the \
                     item to the queue at the end of the block.",
                ),
            Method::new("tryConsume", "locking_queue_consume")
                .with("wait_ms", Value("0"))
                .decoder(Function("this.#consumption"))
                .summary(
                    "Locks and returns the first unlocked item, or returns null if there is none.",
                ),
            length("locking_queue_length"),
        ],
    }
}

fn tree_cache() -> Class {
    let lookup = |name, operation| Method::new(name, operation).after("this.inbox.beginLookup()");
    Class {
        name: "TreeCache",
        file: "cache.ts",
        inbox: INHERITED_INBOX,
        sources: &[RECIPE],
        methods: vec![lookup("get", "cache_get"), lookup("children", "cache_children")],
    }
}

fn persistent_node() -> Class {
    Class {
        name: "PersistentNode",
        file: "persistent-node.ts",
        inbox: INHERITED_INBOX,
        sources: &[RECIPE],
        methods: vec![
            Method::new("start", "persistent_node_start")
                .form(Form::Static)
                .options("NodeOptions", "START")
                .returns("PersistentNode")
                .decoder(Expression("new PersistentNode(inbox, value)")),
            Method::new("kept", "persistent_node_kept")
                .decoder(Expression("record.keptNode(value) as KeptNode")),
        ],
    }
}

fn tree() -> Class {
    Class { name: FUNCTIONS, file: "tree.ts", inbox: "inbox", sources: &[], methods: vec![] }
}
