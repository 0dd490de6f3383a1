//! The relay of an outbox, whose queries the host fetches and answers one at a time.

use futures::FutureExt;
use pinfold_client as core;
use pinfold_recipes::internal::outbox::{Database, MAX_RELAYED_ROWS, Relay};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::invocation::Invocation;
use crate::running::Recipe;
use crate::running::Recipes;
use crate::{Error, RecipeEvent, Value};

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
    pub(super) async fn run_relay(
        &self,
        ticket: u64,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        match verb {
            "relay" => self.start_relay(ticket, call),
            "relay_next" => {
                let handle = call.handle()?;
                let answer = call.text("answer")?;
                let relay = self.find::<HostedRelay>(handle)?;
                let query = relay.wait(handle, async |relay| relay.exchange(answer).await).await;
                Ok(query.ok().flatten().map_or(Value::Null, Value::Task))
            }
            _ => self.stop::<HostedRelay>(call.handle()?).await,
        }
    }

    fn start_relay(&self, ticket: u64, mut call: Invocation) -> Result<Value, Error> {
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
        self.register(ticket, HostedRelay { task: self.runtime.spawn(work), exchange });
        Ok(Value::Recipe(ticket))
    }
}
