//! The flags that limit the jobs that share a key, and `pinfold queue limit`.

use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use pinfold_recipes::{KeyLimit, TaskLimit};

use super::selection::{warn_of_unknown_names, with_aliases};
use super::{QueueSession, with_queue};
use crate::commands::Failure;
use crate::commands::duration::parse_duration;

/// The limit of `queue submit` and `queue schedule add`.
#[derive(Debug, Args)]
pub(crate) struct LimitArgs {
    /// Sets the key that --max-running and --max-starts apply to. Jobs with the same key share the
    /// limit, which the master enforces across all workers. `queue work` does not run such jobs
    /// [default: the value of --name].
    #[arg(long, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    limit_key: Option<String>,
    /// Limits how many jobs with the same --limit-key run at once [default: no limit].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    max_running: Option<u32>,
    /// Limits how many attempts with the same --limit-key start within any --period [default: no
    /// limit].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(requires = "period")]
    max_starts: Option<u32>,
    /// Sets the period of --max-starts, such as 500ms, 1m or 24h.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "max_starts")]
    period: Option<Duration>,
}

impl LimitArgs {
    /// Returns the limit, unless none of its flags is given.
    pub(crate) fn limit(&self) -> Option<KeyLimit> {
        let limit = KeyLimit {
            key: self.limit_key.clone().unwrap_or_default(),
            max_running: self.max_running.unwrap_or(0),
            max_starts: self.max_starts.unwrap_or(0),
            period_ms: self.period.unwrap_or_default().as_millis().try_into().unwrap_or(u64::MAX),
        };
        (limit != KeyLimit::default()).then_some(limit)
    }
}

/// Arguments of `queue limit`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("terms").required(true).multiple(true)
    .args(["max_running", "max_starts", "remove"]))]
pub(crate) struct Limit {
    /// Names the queue's root znode.
    root: String,
    /// Selects the jobs of this task. If it is repeated, the tasks share one limit.
    #[arg(long = "name", visible_alias = "task", value_name = "NAME", required = true)]
    names: Vec<String>,
    /// Limits how many of the jobs run at once [default: no limit].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    max_running: Option<u32>,
    /// Limits how many attempts start within any --period [default: no limit].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(requires = "period")]
    max_starts: Option<u32>,
    /// Sets the period of --max-starts, such as 500ms, 1m or 24h.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "max_starts")]
    period: Option<Duration>,
    /// Removes the limit.
    #[arg(long, conflicts_with_all = ["max_running", "max_starts", "period"])]
    remove: bool,
    #[command(flatten)]
    session: QueueSession,
}

/// Sets or removes the limit of the given tasks.
pub(crate) async fn run(arguments: &Limit) -> Result<u8, Failure> {
    let limit = TaskLimit::new()
        .max_running(arguments.max_running.unwrap_or(0))
        .max_starts(arguments.max_starts.unwrap_or(0), arguments.period.unwrap_or_default());
    with_queue(&arguments.session, &arguments.root, async |queue| {
        queue.limit_tasks(&with_aliases(&queue, &arguments.names).await?, limit).await?;
        if !arguments.remove {
            warn_of_unknown_names(&queue, &arguments.names).await;
        }
        Ok(0)
    })
    .await
}
