//! The Rust App of `test_waits.py`. A cancellation does not end its wait for the lock.

use bytes::Bytes;
use pinfold_client::{ClientBuilder, Error, Options};
use pinfold_recipes::Lock;
use pinfold_recipes::app::{App, Attempt, AttemptError, Handlers, Task};
use tokio::runtime::Handle;

const APPEND: Task<(), ()> = Task::new("append");

struct Ledger {
    lock: Lock,
    runtime: Handle,
}

fn append(attempt: Attempt<Ledger>, (): ()) -> Result<(), AttemptError> {
    let Ledger { lock, runtime } = attempt.state();
    let hold = runtime.block_on(lock.acquire(Bytes::new()))?;
    Ok(runtime.block_on(hold.release())?)
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = ClientBuilder::from_env(Options::new(""))?.connect().await?;
    let ledger = Ledger { lock: Lock::new(client, "/ledger"), runtime: Handle::current() };
    App::new("/waits")?.work(Handlers::with_state(ledger).blocking_task(APPEND, append), 1).await
}
