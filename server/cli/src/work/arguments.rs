//! The command line of `pinfold work`.

mod selection;

use std::convert::Infallible;
use std::ffi::OsString;
use std::num::{NonZeroU16, NonZeroU64};
use std::path::PathBuf;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches};

use self::selection::TaskSelection;
use super::interpreter::complete_name;
use super::memory::{default_limit, parse_size};
use super::pool::PoolSettings;
use crate::commands::{Session, parse_duration};
use crate::output::LogOptions;

pub(crate) const WORK_HELP: &str = "\
Options on the command line override the options of the App, which override the environment.

SIGTERM or Ctrl-C stops the command after the running jobs have finished. Jobs that are still \
running after --grace, or after a second signal, return to the queue without using an attempt. \
A job whose only attempt has begun fails instead.

Examples:
  pinfold work tasks:app --dev --reload
  pinfold work shop.tasks:app --processes 4 --max-memory-per-child 500M
  pinfold work tasks:app --only render,export --processes 2
  npx pinfold work tasks.js --concurrency 50
  pinfold work --exec ./worker -- --config worker.toml";

/// Arguments of `work`.
#[derive(Debug, Args)]
pub(crate) struct WorkArgs {
    /// Names the application, as MODULE[:ATTRIBUTE] for Python or as FILE[:EXPORT] for Node. The
    /// attribute or export defaults to `app`.
    #[arg(value_name = "APP", value_parser = |name: &str| Ok::<_, Infallible>(complete_name(name)))]
    #[arg(required_unless_present = "exec", default_value = "", hide_default_value = true)]
    pub(super) application: String,
    /// Runs this C, C++ or Rust program as each child, instead of an APP. It must start the worker
    /// of its App.
    #[arg(long, value_name = "PROGRAM", conflicts_with_all = ["application", "inspect"])]
    pub(super) exec: Option<PathBuf>,
    /// Gives the arguments of the program that --exec names.
    #[arg(last = true, value_name = "ARGUMENT", requires = "exec", conflicts_with = "application")]
    pub(super) exec_arguments: Vec<OsString>,
    /// Runs this many child processes [default: the number of CPUs].
    #[arg(long, short, value_name = "NUMBER")]
    processes: Option<NonZeroU16>,
    /// Runs up to this many jobs of async tasks in each process. Any other job, and a job on its
    /// last attempt, has a process to itself.
    #[arg(long, short, default_value = "1", value_name = "NUMBER")]
    concurrency: NonZeroU16,
    #[command(flatten)]
    pub(super) selection: TaskSelection,
    /// Starts a temporary server at --hosts, and logs the address of its web console. Its data is
    /// deleted when the command exits.
    #[arg(long)]
    pub(super) dev: bool,
    /// Restarts the processes when a source file below the current directory changes, or the
    /// program of --exec.
    #[arg(long)]
    pub(super) reload: bool,
    /// Makes --reload poll the files, for file systems that report no changes, such as NFS.
    #[arg(long, requires = "reload")]
    pub(super) poll: bool,
    /// Runs one Node process, and lets a debugger attach to it [default address: 127.0.0.1:9229].
    #[arg(long, value_name = "[HOST:]PORT", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "127.0.0.1:9229")]
    pub(super) inspect: Option<String>,
    /// Replaces a process after it has run this many jobs [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    max_tasks_per_child: Option<NonZeroU64>,
    /// Replaces a process that uses more memory than this after a job, such as 500M [default: no
    /// limit].
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    max_memory_per_child: Option<u64>,
    /// Kills a process as soon as it uses more memory than this, and fails the attempt. 0 means
    /// no limit [default: 80% of the memory of the machine or container].
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub(super) memory_limit: Option<u64>,
    /// Gives running jobs and exit handlers this long to finish after SIGTERM or Ctrl-C.
    #[arg(long, default_value = "8s", value_name = "TIME", value_parser = parse_duration)]
    pub(super) grace: Duration,
    /// Gives the handler of a cancelled job this long to return before its process is killed.
    #[arg(long, default_value = "3s", value_name = "TIME", value_parser = parse_duration)]
    cancel_grace: Duration,
    /// Gives a process this long to import the application.
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_duration)]
    pub(super) import_timeout: Duration,
    /// Sets the ID of this worker and its master candidate [default: a generated ID].
    #[arg(long)]
    pub(super) id: Option<String>,
    /// Declares an ability of this worker, for jobs with `needs`. May be repeated.
    #[arg(long = "able", value_name = "ABILITY")]
    pub(super) abilities: Vec<String>,
    /// Uses this Python interpreter [default: the first that has the pinfold package: next to this
    /// program, in the active virtual environment, or in PATH].
    #[arg(long, env = "PINFOLD_PYTHON", value_name = "PROGRAM")]
    pub(super) python: Option<PathBuf>,
    /// Uses this Node executable.
    #[arg(long, env = "PINFOLD_NODE", default_value = "node", value_name = "PROGRAM")]
    pub(super) node: PathBuf,
    /// Serves /metrics, /livez and /readyz on this address, without authentication.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) http: Option<String>,
    #[command(flatten)]
    pub(super) log: LogOptions,
    #[command(flatten)]
    pub(super) given: GivenOptions,
    #[command(flatten)]
    pub(super) session: Session,
}

impl WorkArgs {
    /// Returns the name of the application or of its program, for messages.
    pub(super) fn name(&self) -> String {
        self.exec
            .as_ref()
            .map_or_else(|| self.application.clone(), |program| program.display().to_string())
    }

    pub(super) fn processes(&self) -> usize {
        match self.processes {
            Some(processes) => processes.get().into(),
            None if self.inspect.is_some() => 1,
            None => std::thread::available_parallelism().map_or(1, usize::from),
        }
    }

    pub(super) fn pool_settings(&self) -> PoolSettings {
        PoolSettings {
            processes: self.processes(),
            concurrency: self.concurrency.get().into(),
            max_jobs: self.max_tasks_per_child.map(NonZeroU64::get),
            max_memory: self.max_memory_per_child.filter(|bytes| *bytes > 0),
            memory_limit: self.memory_limit.or_else(default_limit).filter(|bytes| *bytes > 0),
            grace: self.grace,
            cancel_grace: self.cancel_grace,
            import_timeout: self.import_timeout,
        }
    }
}

/// The options that appear on the command line, as opposed to those whose value is a default or
/// comes from the environment. This type adds no option of its own.
#[derive(Debug)]
pub(super) struct GivenOptions(Vec<String>);

impl GivenOptions {
    /// Returns `true` if the name of a given option's field starts with `prefix`.
    pub(super) fn contains(&self, prefix: &str) -> bool {
        self.0.iter().any(|id| id.starts_with(prefix))
    }
}

impl FromArgMatches for GivenOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<GivenOptions, clap::Error> {
        let ids = matches.ids().map(clap::Id::as_str);
        let given = ids.filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine));
        Ok(GivenOptions(given.map(str::to_owned).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = GivenOptions::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for GivenOptions {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}
