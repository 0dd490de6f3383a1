//! Submits two jobs to workers in any language, and prints the result of the second.

use std::time::Duration;

use pinfold_recipes::TaskOptions;
use pinfold_recipes::app::{App, Task};

const ADD: Task<(i64, i64), i64> = Task::new("add");

#[tokio::main]
async fn main() -> Result<(), pinfold_client::Error> {
    // [readme
    let app = App::new("/shop")?;
    let first = app.submit(ADD, (1, 1)).await?;
    let options = TaskOptions::new().max_attempts(5).start_to_close(Duration::from_secs(60));
    let second = app.submit_with(ADD, (first.output(), 1), options).await?;
    println!("{}", second.result().await?);
    // readme]
    Ok(())
}
