//! `pinfold queue schedule`, which manages the schedules that submit jobs periodically.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use jiff::Timestamp;
use pinfold_recipes::{
    MissedTimes, Overlap, ScheduleDefinition, ScheduleStatus, Schedules, TaskOptions, Timing,
};

use super::attempts::parse_attempts;
use super::existence::warn_if_missing;
use super::limit::LimitArgs;
use super::metadata::MetadataArgs;
use super::print;
use crate::commands::Failure;
use crate::commands::duration::parse_duration;
use crate::commands::session::{Session, add_path_context, parse_path};
use crate::output::escape;

/// Subcommands of `queue schedule`.
#[derive(Debug, Subcommand)]
pub(crate) enum ScheduleCommand {
    /// Adds a schedule. The leading master submits one job each time the schedule is due.
    ///
    /// If a schedule with the same name exists, it is replaced. Adding an identical schedule again
    /// has no effect.
    Add(Box<Add>),
    /// Lists the schedules with their next and last due times.
    Ls(ScheduleListArgs),
    /// Removes schedules, keeping the jobs that they have submitted. Exits with status 1 if a
    /// schedule does not exist.
    Rm(NamesArgs),
    /// Stops schedules from submitting jobs until `resume`.
    Pause(NamesArgs),
    /// Resumes schedules, starting with the next due time in the future.
    Resume(NamesArgs),
    /// Submits the job of each schedule immediately and prints the job IDs.
    Run(NamesArgs),
}

/// Arguments of `queue schedule add`.
#[derive(Debug, Args)]
pub(crate) struct Add {
    /// Names the queue's root znode, which is created if it does not exist.
    root: String,
    /// Names the schedule.
    schedule: String,
    /// Sets the payload of each job.
    payload: String,
    /// Sets the due times as a crontab expression (minute, hour, day of month, month, day of week),
    /// or as @hourly, @daily, @weekly, @monthly or @yearly.
    #[arg(long, value_name = "EXPRESSION", required_unless_present = "every")]
    cron: Option<String>,
    /// Sets the time zone for --cron, such as Europe/Berlin.
    #[arg(long, default_value = "UTC", conflicts_with = "every")]
    zone: String,
    /// Submits a job at this interval, such as 500ms, 15s or 1h30m.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, conflicts_with = "cron")]
    every: Option<Duration>,
    /// Chooses how to handle missed due times. A due time is missed if no master was running at
    /// that time or within the following minute.
    #[arg(long, value_enum, default_value_t)]
    missed: Missed,
    /// Skips a run while the job of the previous run is waiting, running or waiting for a retry.
    #[arg(long)]
    skip_overlap: bool,
    /// Limits the number of attempts before a job becomes a dead letter. `unlimited` sets no
    /// limit [default: the master's setting].
    #[arg(long, value_name = "NUMBER", value_parser = parse_attempts)]
    max_attempts: Option<u32>,
    /// Sets the priority of the jobs. Jobs with a higher priority are assigned first.
    #[arg(long, default_value_t = 0, value_name = "NUMBER", allow_negative_numbers = true)]
    priority: i32,
    /// Requires a worker with this ability (see `queue work --able`). May be repeated.
    #[arg(long = "need", value_name = "ABILITY")]
    needs: Vec<String>,
    /// Names the task of the jobs. Only a worker that has this task
    /// receives them.
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    limit: LimitArgs,
    #[command(flatten)]
    metadata: MetadataArgs,
    #[command(flatten)]
    session: Session,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Missed {
    /// Submits one job, for the most recent missed time
    #[default]
    Once,
    /// Submits a job for each missed time, up to the most recent 1,000
    All,
    /// Submits no job for missed times
    Skip,
}

/// Arguments of `queue schedule ls`.
#[derive(Debug, Args)]
pub(crate) struct ScheduleListArgs {
    /// Names the queue's root znode.
    root: String,
    /// Prints JSON, one object per schedule.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: Session,
}

/// Arguments of `queue schedule rm`, `pause`, `resume` and `run`.
#[derive(Debug, Args)]
pub(crate) struct NamesArgs {
    /// Names the queue's root znode.
    root: String,
    /// Selects the schedules by name.
    #[arg(required = true)]
    names: Vec<String>,
    #[command(flatten)]
    session: Session,
}

/// Runs a `queue schedule` subcommand and returns its exit status.
pub(crate) async fn run(command: &ScheduleCommand) -> Result<u8, Failure> {
    let (session, root) = match command {
        ScheduleCommand::Add(add) => (&add.session, &add.root),
        ScheduleCommand::Ls(ScheduleListArgs { session, root, .. })
        | ScheduleCommand::Rm(NamesArgs { session, root, .. })
        | ScheduleCommand::Pause(NamesArgs { session, root, .. })
        | ScheduleCommand::Resume(NamesArgs { session, root, .. })
        | ScheduleCommand::Run(NamesArgs { session, root, .. }) => (session, root),
    };
    parse_path(root)?;
    session
        .run(async |client| {
            let schedules = Schedules::new(client.clone(), root);
            let work = execute(command, &schedules);
            let outcome = match command {
                ScheduleCommand::Add(_) => work.await,
                _ => warn_if_missing(client, root, work).await,
            };
            match outcome {
                Err(failure) => Err(add_path_context(client, root, failure).await),
                status => status,
            }
        })
        .await
}

async fn execute(command: &ScheduleCommand, schedules: &Schedules) -> Result<u8, Failure> {
    let mut status = 0;
    match command {
        ScheduleCommand::Add(add) => schedules.add(&add.definition()).await?,
        ScheduleCommand::Ls(args) => {
            let all = schedules.list().await?;
            let lines: String = all.iter().map(|status| line(status, args.json)).collect();
            print(&lines)?;
        }
        ScheduleCommand::Rm(args) => {
            for name in &args.names {
                if !schedules.remove(name).await? {
                    crate::print_error(format_args!("schedule {name:?} does not exist"));
                    status = 1;
                }
            }
        }
        ScheduleCommand::Pause(args) => {
            for name in &args.names {
                schedules.pause(name).await?;
            }
        }
        ScheduleCommand::Resume(args) => {
            for name in &args.names {
                schedules.resume(name).await?;
            }
        }
        ScheduleCommand::Run(args) => {
            for name in &args.names {
                print(&format!("{}\n", schedules.run(name).await?))?;
            }
        }
    }
    Ok(status)
}

impl Add {
    fn definition(&self) -> ScheduleDefinition {
        let name = &self.schedule;
        let cron = self.cron.as_deref().unwrap_or_default();
        let definition = match self.every {
            Some(every) => ScheduleDefinition::every(name, every),
            None => ScheduleDefinition::cron(name, cron, &self.zone),
        };
        let missed = match self.missed {
            Missed::Once => MissedTimes::Once,
            Missed::All => MissedTimes::All,
            Missed::Skip => MissedTimes::Skip,
        };
        let overlap = if self.skip_overlap { Overlap::Skip } else { Overlap::Allow };
        let mut options =
            TaskOptions::new().priority(self.priority).metadata(self.metadata.entries());
        if !self.needs.is_empty() {
            options = options.needs(&self.needs);
        }
        options = self.limit.limit().into_iter().fold(options, TaskOptions::limit);
        options = self.max_attempts.into_iter().fold(options, TaskOptions::max_attempts);
        options = self.name.iter().fold(options, TaskOptions::name);
        definition.payload(self.payload.clone()).options(options).missed(missed).overlap(overlap)
    }
}

fn line(status: &ScheduleStatus, json: bool) -> String {
    let ScheduleStatus { name, schedule, is_paused, last_ms, next_ms } = status;
    let skips_overlap = schedule.get_overlap() == Overlap::Skip;
    if json {
        let (cron, zone, every_ms) = match schedule.get_timing() {
            Timing::Cron { cron, zone } => (Some(cron), Some(zone), None),
            Timing::Every { every_ms } => (None, None, Some(every_ms)),
        };
        let line = serde_json::json!({
            "name": name,
            "cron": cron,
            "zone": zone,
            "every_ms": every_ms,
            "missed": schedule.get_missed(),
            "skip_overlap": skips_overlap,
            "paused": is_paused,
            "last_ms": last_ms,
            "next_ms": next_ms,
        });
        return format!("{line}\n");
    }

    let timing = match schedule.get_timing() {
        Timing::Cron { cron, zone } => format!("{cron} {zone}"),
        Timing::Every { every_ms } => format!("every {every_ms} ms"),
    };
    let date =
        |ms: i64| Timestamp::from_millisecond(ms).map_or(ms.to_string(), |at| at.to_string());
    let next = match next_ms {
        None => "paused".to_owned(),
        Some(next) => format!("next {}", date(*next)),
    };
    let last = last_ms.map_or("never yet".to_owned(), |last| format!("last {}", date(last)));
    let overlap = if skips_overlap { "  skips overlap" } else { "" };
    escape::line(&format!("{name}  {timing}  {next}  {last}{overlap}")) + "\n"
}
