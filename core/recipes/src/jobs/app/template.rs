//! The options of an App's tasks, for the SDKs in Python and Node.
//!
//! An SDK passes the options of a task once, as a JSON object with the names of the API table, and
//! holds the resulting [`Template`]. A submit then passes only a [`TaskCall`] for each job. The
//! SDK converts units, checks types, serialises arguments and calls the user's functions. Every
//! other rule is here, and [`Dialect`] lists the rules in which the SDKs differ.

mod calls;
mod canonical;
mod definitions;
mod dialect;
mod given;
mod retention;
mod schedule;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use pinfold_client::Error;
use pinfold_system::internal::lock;

pub use self::calls::{CallInput, SubmitOnce, TaskCall};
pub use self::dialect::Dialect;
use self::given::Given;
pub use self::retention::Retention;
use self::schedule::Declaration;
use crate::base::session::invalid_argument;
use crate::jobs::model::options::TaskOptions;
use crate::jobs::record::option_set::OptionSet;

/// The options that an `on_failure` task cannot have as functions, because no code of the
/// application runs when its job is created. A fairness key only affects the order, and is dropped.
const CONSTANT_ON_FAILURE: [&str; 3] = ["key", "limit_key", "needs"];

/// The defaults, the defined tasks and the declared schedules of one App.
#[derive(Clone)]
pub struct Templates(Arc<Registry>);

struct Registry {
    dialect: &'static Dialect,
    defaults: Given,
    /// The inheritable options that the defaults mention, even as null.
    defaulted: OptionSet,
    /// The task that the defaults have as `on_failure`, unless they only name it.
    default_handler: Option<Template>,
    state: Mutex<RegistryState>,
}

#[derive(Default)]
struct RegistryState {
    /// The defined tasks, under their names and their aliases.
    tasks: HashMap<String, Template>,
    schedules: BTreeMap<String, Declaration>,
}

/// A task with the options of its jobs.
#[derive(Clone)]
pub struct Template(Arc<Definition>);

#[derive(Clone)]
struct Definition {
    /// The SDK's task keeps its App alive, and the App keeps the tasks that it defines.
    app: Weak<Registry>,
    dialect: &'static Dialect,
    name: String,
    aliases: Vec<String>,
    given: Given,
    /// The inheritable options that the task or a call mentions, even as null.
    mentioned: OptionSet,
    /// Whether another program defines the task, so that its jobs inherit the other options.
    is_remote: bool,
    /// The converted options. An SDK may report an invalid one only when a job is submitted.
    options: Result<TaskOptions, Error>,
    /// The task of `on_failure`, unless the option only names it.
    handler: Option<Template>,
    /// Whether the option `key` overrides that of the definition.
    has_own_key: bool,
}

impl Templates {
    /// Starts an App whose tasks have these `defaults`. `handler` is the task of their
    /// `on_failure`.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` with a message that starts with the invalid option.
    pub fn new(
        dialect: &'static Dialect,
        defaults: &str,
        handler: Option<Template>,
    ) -> Result<Templates, Error> {
        let defaults = Given::parse(defaults)?;
        let defaulted = defaults.inheritable();
        let defaults = Given::default().with(defaults);
        defaults.check_early(dialect)?;
        let registry = Registry {
            dialect,
            defaults,
            defaulted,
            default_handler: handler,
            state: Mutex::default(),
        };
        Ok(Templates(Arc::new(registry)))
    }

    /// Returns the template of a task, whose `options` override the defaults. `names` has its name,
    /// followed by its aliases. `handler` is the task of the option `on_failure`.
    ///
    /// # Errors
    /// Returns the same errors as [`Templates::new`].
    pub fn template(
        &self,
        mut names: Vec<String>,
        is_remote: bool,
        options: &str,
        handler: Option<Template>,
    ) -> Result<Template, Error> {
        let name = if names.is_empty() { String::new() } else { names.remove(0) };
        let definition = self.0.with_defaults(name, names).with(Given::parse(options)?, handler)?;
        let template = Template::new(Definition { is_remote, ..definition });
        template.check_limit_of_aliases()?;
        template.checked()
    }
}

impl Registry {
    fn state(&self) -> MutexGuard<'_, RegistryState> {
        lock(&self.state)
    }

    /// Returns a remote task that has only the defaults.
    fn with_defaults(self: &Arc<Self>, name: String, aliases: Vec<String>) -> Definition {
        let is_own =
            |handler: &str| handler == name || aliases.iter().any(|alias| alias == handler);
        // The task that handles all failures must not receive its own.
        let (given, handler) = if self.defaults.on_failure().is_some_and(is_own) {
            (self.defaults.without(["on_failure"]), None)
        } else {
            (self.defaults.clone(), self.default_handler.clone())
        };
        Definition {
            app: Arc::downgrade(self),
            dialect: self.dialect,
            name,
            aliases,
            given,
            mentioned: OptionSet::EMPTY,
            is_remote: true,
            options: Ok(TaskOptions::new()),
            handler,
            has_own_key: false,
        }
    }

    /// Returns the task that is defined under `name`, or else one with the defaults.
    fn task_named(self: &Arc<Self>, name: &str) -> Template {
        let defined = self.state().tasks.get(name).cloned();
        defined.unwrap_or_else(|| Template::new(self.with_defaults(name.to_owned(), Vec::new())))
    }
}

impl Definition {
    fn with(&self, overrides: Given, handler: Option<Template>) -> Result<Definition, Error> {
        let handler = if overrides.mentions("on_failure") { handler } else { self.handler.clone() };
        let mentioned = self.mentioned | overrides.inheritable();
        let given = self.given.clone().with(overrides);
        given.check_early(self.dialect)?;
        Ok(Definition {
            app: self.app.clone(),
            name: self.name.clone(),
            aliases: self.aliases.clone(),
            given,
            mentioned,
            options: Ok(TaskOptions::new()),
            handler,
            ..*self
        })
    }

    /// Converts the task's options, or some of them.
    fn convert(&self, given: &Given) -> Result<TaskOptions, Error> {
        Ok(given.convert(self.dialect)?.with_own(self.is_remote.then_some(self.mentioned)))
    }
}

impl Template {
    fn new(mut definition: Definition) -> Template {
        definition.options = definition.convert(&definition.given);
        Template(Arc::new(definition))
    }

    /// Checks the task of `on_failure`, unless the option names one that is not defined yet.
    fn checked(self) -> Result<Template, Error> {
        let defined =
            || self.0.app.upgrade()?.state().tasks.get(self.0.given.on_failure()?).cloned();
        if let Some(handler) = self.0.handler.clone().or_else(defined) {
            self.check_handler(&handler)?;
        }
        Ok(self)
    }

    /// Returns a copy in which `options` override the template's own. `null` unsets an option.
    ///
    /// # Errors
    /// Returns the same errors as [`Templates::new`].
    pub fn with(&self, options: &str, handler: Option<Template>) -> Result<Template, Error> {
        let overrides = Given::parse(options)?;
        if overrides.mentions("submit_once") && !overrides.is_set("submit_once") {
            let defined = self.app()?.state().tasks.get(&self.0.name).cloned();
            if defined.is_some_and(|defined| defined.0.given.is_set("submit_once")) {
                return Err(invalid_argument("a call cannot turn off its submit_once"));
            }
        }
        let has_own_key = self.0.has_own_key || overrides.mentions("key");
        Template::new(Definition { has_own_key, ..self.0.with(overrides, handler)? }).checked()
    }

    /// Makes this the template that `on_failure` and schedules find under the task's names.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if a task has one of these names as its `on_failure`, and this
    /// task cannot be that.
    pub fn define(&self) -> Result<(), Error> {
        self.check_as_handler()?;
        let named = self.own_names().map(|name| (name.clone(), self.clone()));
        self.app()?.state().tasks.extend(named);
        Ok(())
    }

    /// Does both [`Template::define`] and [`Template::declare`], or neither.
    ///
    /// # Errors
    /// Returns the errors of those two methods.
    pub fn define_with_schedules(&self, schedules: &str) -> Result<(), Error> {
        self.check_as_handler()?;
        self.declare(schedules)?;
        self.define()
    }

    fn own_names(&self) -> impl Iterator<Item = &String> {
        [&self.0.name].into_iter().chain(&self.0.aliases)
    }

    /// Fails if a task has named this one as its `on_failure`, and this one cannot be that.
    fn check_as_handler(&self) -> Result<(), Error> {
        if self.unusable_on_failure().next().is_some() {
            let app = self.app()?;
            let state = app.state();
            let is_own = |handler: &str| self.own_names().any(|name| name == handler);
            for task in state.tasks.values().chain([self]) {
                if task.0.handler.is_none() && task.0.given.on_failure().is_some_and(is_own) {
                    task.check_handler(self)?;
                }
            }
        }
        Ok(())
    }

    /// Returns `true` if the jobs have an `on_failure` task, which the App's default may not give.
    pub fn has_on_failure(&self) -> bool {
        self.0.given.on_failure().is_some()
    }

    /// Returns the template for a submit that starts now, with the options of its `on_failure`.
    #[must_use]
    pub fn resolve(&self) -> Template {
        if !self.has_on_failure() {
            return self.clone();
        }
        let options =
            self.0.options.clone().and_then(|options| self.with_handler(options, &mut Vec::new()));
        Template(Arc::new(Definition { options, ..(*self.0).clone() }))
    }

    /// Adds the options of the `on_failure` task. `enclosing` have failed before this task.
    fn with_handler(
        &self,
        options: TaskOptions,
        enclosing: &mut Vec<Template>,
    ) -> Result<TaskOptions, Error> {
        // A task may be its own handler, or that of its handler.
        let Some(handler) = self.handler().filter(|_| !enclosing.contains(self)) else {
            return Ok(options);
        };
        enclosing.push(self.clone());
        self.check_handler(&handler)?;
        let given = &handler.0.given;
        let own = handler.0.convert(&given.without(given.functions()))?;
        let own = handler.with_handler(own.with_job_key(&handler.0.name), enclosing)?;
        let is_implied = own == options.implied_failure_options();
        Ok(if is_implied { options } else { options.on_failure_options(own) })
    }

    fn handler(&self) -> Option<Template> {
        let named = || Some(self.0.app.upgrade()?.task_named(self.0.given.on_failure()?));
        self.0.handler.clone().or_else(named)
    }

    /// Returns the options of this task that its job cannot have if a failure submits it.
    fn unusable_on_failure(&self) -> impl Iterator<Item = &'static str> {
        let given = &self.0.given;
        let functions = CONSTANT_ON_FAILURE.into_iter().filter(|name| given.is_function(name));
        functions.chain(given.is_set("after").then_some("after"))
    }

    /// Returns `INVALID_ARGUMENT` if `handler` would lose an option as this task's `on_failure`.
    fn check_handler(&self, handler: &Template) -> Result<(), Error> {
        let names: Vec<_> = handler.unusable_on_failure().collect();
        if names.is_empty() {
            return Ok(());
        }
        let dialect = self.0.dialect;
        let on_failure = dialect.option("on_failure");
        let options: Vec<_> = names.iter().map(|name| dialect.option(name)).collect();
        Err(invalid_argument(format!(
            "{on_failure} of {} cannot use the {} of {}, because a failure can neither call a \
             function nor wait for jobs; pass {}.options({}) as {on_failure}",
            dialect.task(&self.0.name),
            options.join(" and "),
            dialect.task(&handler.0.name),
            handler.0.name,
            dialect.constant_options(&names),
        )))
    }

    fn app(&self) -> Result<Arc<Registry>, Error> {
        self.0.app.upgrade().ok_or_else(|| invalid_argument("the task's App no longer exists"))
    }
}

/// Compares the identities of two templates.
impl PartialEq for Template {
    fn eq(&self, other: &Template) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl std::fmt::Debug for Template {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Template").field(&self.0.name).finish()
    }
}
