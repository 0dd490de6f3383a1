//! Task queues, schedules, claims and masters.

use super::{INHERITED_INBOX, OWN_INBOX, RECIPE, cancellable};
use crate::node::recipes::model::Decoder::Expression;
use crate::node::recipes::model::Source::{Converted, ConvertedOption, Field, Optional, Value};
use crate::node::recipes::model::{Call, Class, Method, Source};

const ROOT: (&str, Source) = ("root", Field);

/// A parameter that takes the place of bytes.
const JSON: Source = Converted {
    declaration: "value: unknown",
    doc: Some("The value to store, which is serialized with `JSON.stringify`."),
    value: "argument.json(\"value\", value)",
};

pub(super) fn classes() -> Vec<Class> {
    vec![task_queue(), schedules(), claim(), master()]
}

/// Returns the source of a worker's ID that the caller can leave out.
fn optional_worker(declaration: &'static str) -> Source {
    Converted { declaration, doc: None, value: "argument.text(\"worker\", worker ?? \"\")" }
}

fn submit(name: &'static str) -> Method {
    Method::new(name, "task_queue_submit").options("SubmitOptions & WaitOptions", "SUBMIT_NAMES")
}

/// Returns a method that starts a stream of events.
fn watch(name: &'static str, operation: &str) -> Method {
    cancellable(name, operation)
        .call(Call::Through("watchTasks"))
        .returns("EventStream<RecipeEvent>")
}

fn task_queue() -> Class {
    let causes =
        ConvertedOption { name: "causes", value: "argument.texts(\"options.causes\", causes)" };
    let methods = vec![
        submit("submit"),
        submit("submitJson").with("payload", JSON),
        cancellable("result", "task_queue_result").note(
            "A `TASK_FAILED` error has the dead letter's reason in its message, and the dead \
             letter's cause as its `cause`.",
        ),
        watch("results", "task_queue_results").note(
            "A `task_completed` event has the result as its `payload`, and a `task_dead` event has \
             a `reason`.",
        ),
        watch("progress", "task_queue_progress").note(
            "Each report is the `payload` of a `task_progress` event. The stream rejects with \
             `NO_NODE` if the job does not exist or is deleted.",
        ),
        cancellable("cancel", "task_queue_cancel").with("reason", Optional),
        Method::new("deadLetters", "task_queue_dead_letters")
            .options("DeadLetterOptions", "DEAD_LETTER_NAMES"),
        Method::new("replayDead", "task_queue_replay_dead")
            .options("ReplayOptions", "REPLAY_NAMES")
            .with("causes", causes),
        cancellable("drainWorker", "task_queue_drain_worker")
            .with("root", Value("this.#rootToDrain(worker)"))
            .note(
                "Rejects with `WOULD_DEADLOCK` in a handler of that worker, which would wait for \
                 itself.",
            ),
        cancellable("drain", "task_queue_drain").with("root", Value("this.#rootToDrain()")).note(
            "Rejects with `WOULD_DEADLOCK` in the handler of one of these jobs, which would wait \
             for itself.",
        ),
        Method::new("claim", "task_queue_claim")
            .with("worker", optional_worker("worker?: string"))
            .options("ClaimOptions", "CLAIM_NAMES")
            .decoder(Expression("new Claim(this.#inbox, value)"))
            .note("An omitted `worker` counts as empty. Aborting `options.signal` ends the wait."),
    ];
    Class { name: "TaskQueue", file: "tasks/queue.ts", inbox: OWN_INBOX, sources: &[ROOT], methods }
}

fn schedules() -> Class {
    Class {
        name: "Schedules",
        file: "tasks/schedules.ts",
        inbox: OWN_INBOX,
        sources: &[ROOT],
        methods: vec![],
    }
}

fn claim() -> Class {
    Class {
        name: "Claim",
        file: "tasks/claim.ts",
        inbox: INHERITED_INBOX,
        sources: &[RECIPE],
        methods: vec![
            Method::new("complete", "claim_complete"),
            Method::new("completeJson", "claim_complete").with("result", JSON),
            Method::new("fail", "claim_fail")
                .options("FailOptions", "FAIL_NAMES")
                .with("trace", ConvertedOption { name: "error", value: "trace(error)" })
                .note("If `options.retryable` is false, the job becomes a dead letter at once."),
        ],
    }
}

fn master() -> Class {
    Class {
        name: "Master",
        file: "tasks/master.ts",
        inbox: OWN_INBOX,
        sources: &[("recipe", Value("this.#recipe"))],
        methods: vec![
            Method::new("assign", "master_assign")
                .with("worker", optional_worker("worker: Choice = null"))
                .note("A `worker` that is null or undefined counts as empty."),
            Method::new("stop", "master_stop")
                .call(Call::Delegated("end(this.#inbox, this.#recipe, \"master_stop\")")),
        ],
    }
}
