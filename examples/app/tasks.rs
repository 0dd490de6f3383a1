//! A worker with an asynchronous task, a blocking task and shared state.

// [readme
use std::sync::atomic::{AtomicU64, Ordering};

use pinfold_recipes::app::{App, Attempt, AttemptError, Handlers, Task};

const ADD: Task<(i64, i64), i64> = Task::new("add");
const COUNT_LINES: Task<(String,), usize> = Task::new("count_lines");

#[derive(Default)]
struct State {
    additions: AtomicU64,
}

async fn add(attempt: Attempt<State>, (x, y): (i64, i64)) -> Result<i64, AttemptError> {
    attempt.state().additions.fetch_add(1, Ordering::Relaxed);
    x.checked_add(y).ok_or_else(|| AttemptError::fatal("the sum is too large"))
}

fn count_lines(attempt: Attempt<State>, (path,): (String,)) -> Result<usize, AttemptError> {
    attempt.report("reading")?;
    Ok(std::fs::read_to_string(path)?.lines().count())
}

#[tokio::main]
async fn main() -> Result<(), pinfold_client::Error> {
    let handlers = Handlers::with_state(State::default())
        .task(ADD, add)
        .blocking_task(COUNT_LINES, count_lines);
    App::new("/shop")?.work(handlers, 8).await
}
// readme]
