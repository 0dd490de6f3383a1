//! The schedules of an App's tasks, and the options of the jobs that they submit.

use pinfold_client::Error;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Definition, Template, Templates};
use crate::base::session::invalid_argument;
use crate::jobs::model::options::TaskOptions;
use crate::jobs::model::options::key_policy::KeyUntil;

/// The options that describe a single submission, and so do not apply to scheduled jobs.
const SINGLE_USE: [&str; 3] = ["replace", "delay_ms", "not_before_ms"];
/// The options that apply to scheduled jobs only with the key lifetime `finished`. The default
/// lifetime would allow one run for as long as its result is kept.
const KEY_OPTIONS: [&str; 2] = ["key", "key_until"];

/// A schedule as an SDK gives it. The core checks a cron expression when it stores the schedule.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct GivenSchedule {
    name: String,
    cron: Option<String>,
    zone: Option<String>,
    every_ms: Option<i64>,
    missed: String,
    skip_overlap: bool,
    payload: String,
    /// The results of the functions that [`Template::scheduled_functions`] names.
    #[serde(skip_serializing)]
    keys: Vec<String>,
    /// Whether the arguments contain the output of a job.
    #[serde(default, skip_serializing)]
    has_inputs: bool,
}

/// A valid schedule. The task of its `on_failure` may not be defined yet.
#[derive(Clone)]
pub(super) struct Declaration {
    schedule: GivenSchedule,
    template: Template,
}

impl Templates {
    /// Returns the declared schedules as a JSON array of [`crate::ScheduleDefinition`]s.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if an option of a task is invalid.
    pub fn schedules(&self) -> Result<String, Error> {
        let declared: Vec<_> = self.0.state().schedules.values().cloned().collect();
        let definitions = declared.iter().map(|schedule| schedule.definition(true));
        Ok(definitions.collect::<Result<Value, _>>()?.to_string())
    }

    /// Rejects the name of a declared schedule, which the queue only knows once a worker has
    /// started.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the schedule is declared.
    pub fn check_undeclared(&self, name: &str) -> Result<(), Error> {
        self.0.state().schedules.get(name).map_or(Ok(()), |declared| {
            Err(invalid_argument(format!(
                "schedule {name:?} is declared in the code of task {:?}; change or delete the \
                 declaration and restart the workers, or use another name",
                declared.template.0.name
            )))
        })
    }
}

impl Template {
    /// Returns the options whose functions the SDK must call for a schedule.
    pub fn scheduled_functions(&self) -> Vec<String> {
        self.recurring().functions()
    }

    /// Declares the schedules in a JSON array, either all or none.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if a schedule is invalid, or its name is taken.
    pub fn declare(&self, schedules: &str) -> Result<(), Error> {
        let app = self.app()?;
        let given: Vec<GivenSchedule> = parse(schedules)?;
        let mut declared = app.state().schedules.clone();
        for schedule in given {
            let name = schedule.name.clone();
            if declared.insert(name.clone(), self.check_schedule(schedule)?).is_some() {
                let problem = "is declared twice; give each one its own name";
                return Err(invalid_argument(format!("schedule {name:?} {problem}")));
            }
        }
        app.state().schedules = declared;
        Ok(())
    }

    /// Returns the [`crate::ScheduleDefinition`] of a schedule that is added at run time, as JSON.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the schedule is invalid, or cannot honour an option that the
    /// caller has set for it.
    pub fn added_schedule(&self, schedule: &str) -> Result<String, Error> {
        let schedule: GivenSchedule = parse(schedule)?;
        let Definition { given, dialect, .. } = &*self.0;
        // The options of the definition also serve its other jobs, so they are only left out.
        let defined = self.app()?.task_named(&self.0.name);
        let is_own = |option: &&str| {
            let is_new = given.get(option) != defined.0.given.get(option);
            given.is_set(option) && (is_new || (given.is_function(option) && self.0.has_own_key))
        };
        if let Some(option) = self.single_use().find(is_own) {
            let name = &schedule.name;
            let option = dialect.option(option);
            let problem = format!("the jobs of a schedule cannot have {option}");
            return Err(invalid_argument(format!("schedule {name:?}: {problem}")));
        }
        Ok(self.check_schedule(schedule)?.definition(false)?.to_string())
    }

    /// Returns the options that this task's scheduled jobs cannot have.
    fn single_use(&self) -> impl Iterator<Item = &'static str> {
        let lifetime = self.0.given.get("key_until");
        let keeps_key = lifetime.is_some_and(|until| *until == KeyUntil::Finished.as_str());
        KEY_OPTIONS.into_iter().filter(move |_| !keeps_key).chain(SINGLE_USE)
    }

    /// Returns the template without the options of a single submission.
    fn recurring(&self) -> Template {
        let given = self.0.given.without(self.single_use());
        Template::new(Definition { given, ..(*self.0).clone() })
    }

    fn check_schedule(&self, schedule: GivenSchedule) -> Result<Declaration, Error> {
        let every = self.0.dialect.option("every_ms");
        let template = self.recurring();
        let has_zone = schedule.zone.as_ref().is_some_and(|zone| !zone.is_empty());
        let problem = match (schedule.cron.as_deref(), schedule.every_ms) {
            (None, None) | (Some(_), Some(_)) => {
                format!("it needs either cron (with an optional zone) or {every}")
            }
            (Some(""), _) => "cron must not be empty".to_owned(),
            (_, Some(ms @ ..=0)) => format!("{every} must be positive, not {ms}"),
            (None, _) if has_zone => format!("zone applies only to cron, not to {every}"),
            _ if schedule.has_inputs || template.0.given.is_set("after") => {
                "a schedule cannot set after or inputs: its jobs cannot depend on another job"
                    .into()
            }
            _ => match template.with_keys(TaskOptions::new(), &schedule.keys) {
                Ok(_) => return Ok(Declaration { schedule, template }),
                Err(error) => error.message().to_owned(),
            },
        };
        Err(invalid_argument(format!("schedule {:?}: {problem}", schedule.name)))
    }
}

impl Declaration {
    fn definition(&self, is_declared: bool) -> Result<Value, Error> {
        let template = self.template.resolve();
        let mut definition = json!(self.schedule);
        let Definition { name, aliases, options, .. } = &*template.0;
        let options = template.with_keys(options.clone()?, &self.schedule.keys)?.with_job_key(name);
        definition["task"] = name.as_str().into();
        definition["options"] = options.changed().into();
        if is_declared && self.schedule.name == *name {
            definition["former_names"] = aliases.clone().into();
        }
        Ok(definition)
    }
}

fn parse<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T, Error> {
    serde_json::from_str(json)
        .map_err(|error| invalid_argument(format!("invalid schedule: {error}")))
}
