//! The private operations of an outbox's relay, whose queries the host fetches and answers one at a
//! time.

use futures::FutureExt;
use pinfold_client as core;
use pinfold_recipes::internal::outbox::{Database, MAX_RELAYED_ROWS, Relay};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::api::{Default, Kind, Operation, arg, opt};
use crate::invocation::Invocation;
use crate::operations::{Entry, HANDLE, ROOT};
use crate::running::{Ordering, Recipe, Recipes};
use crate::{Error, RecipeEvent, Value};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "task_queue_relay",
        doc: "Starts the relay of an outbox, whose queries `task_queue_relay_next` returns.",
        args: &[
            ROOT,
            arg("table", Kind::Text, "The name of the outbox among those of its App."),
            arg("max_receipts", Kind::U32, "The number of receipts to keep, or 0 for the default."),
            arg("aliases", Kind::Properties, "The current name for each former name of a task."),
            opt(
                "ids",
                Kind::TextList,
                Default::Empty,
                "If given, the relay makes one attempt for these rows, and ends.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, call| recipes.start_relay(call)),
    Operation {
        name: "task_queue_relay_next",
        doc: "Waits for a relay's next query. Returns it as text, or null after the relay's end.",
        args: &[HANDLE, arg("answer", Kind::Text, "The answer to the previous query, if any.")],
        result: "task",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let handle = call.handle()?;
        let answer = call.text("answer")?;
        let relay = recipes.find::<HostedRelay>(handle)?;
        let query = relay.wait(handle, async |relay| relay.exchange(answer).await).await;
        Ok(query.ok().flatten().map_or(Value::Null, Value::Job))
    }),
    Operation {
        name: "task_queue_relay_stop",
        doc: "Stops a relay, which is safe at any point.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        recipes.stop::<HostedRelay>(call.handle()?).await
    }),
];

struct HostedRelay {
    task: JoinHandle<()>,
    exchange: Mutex<Exchange>,
}

struct Exchange {
    queries: mpsc::UnboundedReceiver<(String, oneshot::Sender<String>)>,
    /// Receives the answer to the query that the host has.
    asked: Option<oneshot::Sender<String>>,
}

impl HostedRelay {
    /// Delivers the answer to the previous query, and waits for the next query.
    async fn exchange(&self, answer: String) -> Option<String> {
        let mut exchange = self.exchange.lock().await;
        drop(exchange.asked.take().map(|asked| asked.send(answer)));
        let (query, asked) = exchange.queries.recv().await?;
        exchange.asked = Some(asked);
        Some(query)
    }
}

impl Drop for HostedRelay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Recipe for HostedRelay {
    const DESCRIPTION: &'static str = "a relay";

    async fn next(&self) -> Option<RecipeEvent> {
        std::future::pending().await
    }

    async fn end(self) -> Result<(), core::Error> {
        Ok(())
    }
}

impl Recipes {
    fn start_relay(&self, mut call: Invocation) -> Result<Value, Error> {
        let queue = self.task_queue(&mut call)?;
        let ids = call.strings("ids")?;
        if ids.len() > MAX_RELAYED_ROWS {
            let message = format!("ids has {} entries, the limit is {MAX_RELAYED_ROWS}", ids.len());
            return Err(Error::invalid_argument(message));
        }
        let (sender, queries) = mpsc::unbounded_channel();
        let database = Database::new(move |request, limit_ms| {
            let query = serde_json::json!({ "request": request, "limit_ms": limit_ms }).to_string();
            let (asked, answer) = oneshot::channel();
            drop(sender.send((query, asked)));
            answer.map(Result::unwrap_or_default).boxed()
        });
        let relay = Relay::new((*queue).clone(), &call.text("table")?, database)
            .aliases(call.properties("aliases")?)
            .max_receipts(call.u32("max_receipts")?.into());
        let work = if ids.is_empty() { relay.run().map(drop).boxed() } else { relay.run_once(ids) };
        let exchange = Mutex::new(Exchange { queries, asked: None });
        Ok(self.register(call.ticket, HostedRelay { task: self.runtime.spawn(work), exchange }))
    }
}
