//! The command-line options and timeouts that all scenarios share.

use std::fmt::Display;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use pinfold_client::{Client, Options};
use serde::Serialize;
use xtask::build::server::ServerArgs;

/// Maximum time that a server may take to start serving after any fault.
pub(crate) const SERVING_TIMEOUT: Duration = Duration::from_secs(90);
/// The default session timeout of the client library.
pub(crate) const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay between two attempts in a polling loop.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The options that every scenario accepts.
#[derive(Debug, clap::Args)]
pub(crate) struct ScenarioArgs {
    #[command(flatten)]
    pub(crate) server: ServerArgs,
    /// Keep the servers' data and logs in this new directory [default: a temporary directory]
    #[arg(long)]
    pub(crate) folder: Option<PathBuf>,
    /// Seed the scenario's random choices, if it makes any [default: the process ID]
    #[arg(long, default_value_t = std::process::id().into(), hide_default_value = true)]
    pub(crate) seed: u64,
    /// Print the report as one line of JSON
    #[arg(long)]
    json: bool,
}

impl ScenarioArgs {
    /// Prints `report` as text, or as one line of JSON if `--json` is set.
    pub(crate) fn print(&self, report: &(impl Serialize + Display)) -> Result<()> {
        if self.json {
            println!("{}", serde_json::to_string(report)?);
        } else {
            println!("{report}");
        }
        Ok(())
    }
}

/// Parses the value of a `--seeds` option.
pub(crate) fn parse_seeds(text: &str) -> Result<Range<u64>, &'static str> {
    let parsed = text.split_once("..").and_then(|(a, b)| Some(a.parse().ok()?..b.parse().ok()?));
    parsed.filter(|range| !range.is_empty()).ok_or("expected A..B with A < B")
}

/// Opens a session, waiting up to [`SERVING_TIMEOUT`] for a server to accept it.
pub(crate) async fn connect(hosts: &str, session_timeout: Duration) -> Result<Client> {
    let mut options = Options::new(hosts);
    options.session_timeout = session_timeout;
    options.connect_timeout = SERVING_TIMEOUT;
    Client::connect(options).await.with_context(|| format!("cannot connect to {hosts}"))
}

/// Calls `poll` until it returns a value or an error. `goal` describes the wait in a timeout error.
pub(crate) async fn wait_for<T>(
    goal: &str,
    timeout: Duration,
    mut poll: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let deadline = Instant::now() + timeout;
    loop {
        match poll()? {
            Some(value) => return Ok(value),
            None if Instant::now() > deadline => bail!("waited {timeout:?} for {goal}"),
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}
