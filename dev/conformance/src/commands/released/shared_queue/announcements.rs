//! Checks the values that current workers write only for the last release.
//!
//! Without them, the last release would only be slower. The other scenarios would not notice that,
//! so this check reads the values themselves.

use anyhow::{Context, Result, ensure};
use pinfold_client::{Client, Options};
use serde_json::{Value, json};
use xtask::build::release::Programs;

use super::{POLL_INTERVAL, QueueProcess};

const ROOT: &str = "/announced";

/// Checks the registration of a current worker.
pub(super) async fn registration(hosts: &str, current: &Programs) -> Result<()> {
    let _worker = QueueProcess::start(current, [hosts, ROOT, "worker", "current"])?;
    let client = Client::connect(Options::new(hosts)).await?;
    let name = first_child(&client, "workers").await?;
    let (record, _) = client.get(&format!("{ROOT}/workers/{name}")).await?;
    let head = serde_json::Deserializer::from_slice(&record).into_iter().next();

    // Read by 0.2.0.
    let expected = json!({"shares_tokens": true});
    expect_fields(&head.context("the registration is empty")??, &expected)
}

/// Waits until the znode `name` of the queue has a child, and returns the child's name.
async fn first_child(client: &Client, name: &str) -> Result<String> {
    let path = format!("{ROOT}/{name}");
    loop {
        if client.exists(&path).await?.is_some()
            && let Some(child) = client.get_children(&path).await?.0.pop()
        {
            return Ok(child);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Fails unless the object `found` has every field of the object `expected`, with the same value.
fn expect_fields(found: &Value, expected: &Value) -> Result<()> {
    let mut missing = expected.as_object().cloned().context("expected an object")?;
    missing.retain(|name, value| found[name] != *value);
    ensure!(missing.is_empty(), "{} is missing from {found}", Value::from(missing));
    Ok(())
}
