//! The entry of a recipe operation in the API table.
//!
//! An [`Operation`] only becomes an entry by getting its function, so none can lack one.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use futures::future::BoxFuture;
use pinfold_recipes::internal::JobStore;
use pinfold_recipes::internal::testing::{Agenda, MemoryQueue};
use serde::{Serialize, Serializer};

use crate::api::Operation;
use crate::invocation::Invocation;
use crate::running::{Ordering, Recipes};
use crate::{Error, Value};

type Reply = Result<Value, Error>;

/// Answers a lookup of a path in the recipe with a handle, on the calling thread. Returns `None` if
/// the executor must run the operation.
type Shortcut = fn(&Recipes, u64, &str) -> Option<Value>;

/// Records what the call with a ticket shows about the application's work. Returns `true` if it has
/// ended the client's last work.
type WorkTracker = fn(&Recipes, u64, &Invocation) -> bool;

/// Applies the report of an attempt to the queue of a test mode.
type MemoryFunction = fn(&mut MemoryQueue, &mut Agenda, Invocation) -> Reply;

/// A recipe operation, with its function and with what the generators must know about it.
pub struct Entry {
    operation: Operation,
    /// The operation's methods in Python, and also in Node unless it has `node_methods`.
    pub methods: Methods,
    /// The methods in Node, if their names differ from Python's by more than their case.
    pub node_methods: Option<&'static [&'static str]>,
    /// Whether the operation waits for running jobs, so that a handler would wait for itself.
    pub drains: bool,
    /// Whether the operation returns a handle that is useless without its events.
    pub needs_listener: bool,
    /// Whether the operation ends the recipe whose handle it takes.
    pub ends_handle: bool,
    /// Whether the operation is one request, which never waits for other clients.
    pub(crate) is_single_request: bool,
    pub(crate) ordering: Ordering,
    pub(super) run: Run,
    pub(super) shortcut: Option<Shortcut>,
    pub(super) work_tracker: Option<WorkTracker>,
    pub(super) in_memory: Option<MemoryFunction>,
}

/// The methods through which Python and Node offer an operation. A name is written as in Python,
/// such as `Queue.put_many`, and a function has no class.
#[derive(Debug, Clone, Copy)]
pub enum Methods {
    /// One method of the recipe's class. It has the operation's name, without the name of the
    /// recipe or of that class at its start.
    Derived,
    /// These methods.
    Named(&'static [&'static str]),
    /// An option of this method of another operation.
    OptionOf(&'static str),
    /// No method, because an iterator, a handler or an App does the operation's work.
    None,
}

/// What runs an operation.
#[derive(Clone, Copy)]
pub(super) enum Run {
    /// A function of a client's recipes.
    Client(&'static dyn ClientFunction),
    /// A function of the jobs of an App, which are on the servers or in memory.
    Store(&'static dyn for<'a> StoreFunction<'a>),
}

/// An async function of a client's recipes. Each future is boxed separately, because a combined
/// future would always be as large as the largest one.
pub(super) trait ClientFunction: Sync {
    fn start(&self, recipes: Arc<Recipes>, call: Invocation) -> BoxFuture<'static, Reply>;
}

impl<F, R> ClientFunction for F
where
    F: Fn(Arc<Recipes>, Invocation) -> R + Sync,
    R: Future<Output = Reply> + Send + 'static,
{
    fn start(&self, recipes: Arc<Recipes>, call: Invocation) -> BoxFuture<'static, Reply> {
        Box::pin(self(recipes, call))
    }
}

/// An async function of the jobs of an App.
pub(super) trait StoreFunction<'a>: Sync {
    fn start(&self, store: JobStore<'a>, call: Invocation) -> BoxFuture<'a, Reply>;
}

impl<'a, F, R> StoreFunction<'a> for F
where
    F: Fn(JobStore<'a>, Invocation) -> R + Sync,
    R: Future<Output = Reply> + Send + 'a,
{
    fn start(&self, store: JobStore<'a>, call: Invocation) -> BoxFuture<'a, Reply> {
        Box::pin(self(store, call))
    }
}

impl Operation {
    /// Returns the entry of an operation that `function` runs on a client.
    ///
    /// The bound `AsyncFn` lets the compiler infer the parameters of a closure.
    pub(super) const fn runs<F>(self, ordering: Ordering, function: &'static F) -> Entry
    where
        F: AsyncFn(Arc<Recipes>, Invocation) -> Reply + ClientFunction,
    {
        self.into_entry(ordering, Run::Client(function))
    }

    /// Returns the entry of an App's operation, which a client and the test modes share. Its first
    /// argument must be the root.
    pub(super) const fn runs_on_store<F>(self, ordering: Ordering, function: &'static F) -> Entry
    where
        F: AsyncFn(JobStore<'_>, Invocation) -> Reply + for<'a> StoreFunction<'a>,
    {
        self.into_entry(ordering, Run::Store(function))
    }

    const fn into_entry(self, ordering: Ordering, run: Run) -> Entry {
        Entry {
            operation: self,
            methods: Methods::Derived,
            node_methods: None,
            drains: false,
            needs_listener: false,
            ends_handle: false,
            is_single_request: false,
            ordering,
            run,
            shortcut: None,
            work_tracker: None,
            in_memory: None,
        }
    }
}

impl Entry {
    pub(super) const fn methods(self, names: &'static [&'static str]) -> Entry {
        Entry { methods: Methods::Named(names), ..self }
    }

    pub(super) const fn option_of(self, method: &'static str) -> Entry {
        Entry { methods: Methods::OptionOf(method), ..self }
    }

    pub(super) const fn without_method(self) -> Entry {
        Entry { methods: Methods::None, ..self }
    }

    pub(super) const fn in_node(self, names: &'static [&'static str]) -> Entry {
        Entry { node_methods: Some(names), ..self }
    }

    pub(super) const fn drains(self) -> Entry {
        Entry { drains: true, ..self }
    }

    pub(super) const fn needs_listener(self) -> Entry {
        Entry { needs_listener: true, ..self }
    }

    pub(super) const fn ends_handle(self) -> Entry {
        Entry { ends_handle: true, ..self }
    }

    pub(super) const fn single_request(self) -> Entry {
        Entry { is_single_request: true, ..self }
    }

    pub(super) const fn shortcut(self, shortcut: Shortcut) -> Entry {
        Entry { shortcut: Some(shortcut), ..self }
    }

    pub(super) const fn tracks_work(self, tracker: WorkTracker) -> Entry {
        Entry { work_tracker: Some(tracker), ..self }
    }

    pub(super) const fn in_memory(self, function: MemoryFunction) -> Entry {
        Entry { in_memory: Some(function), ..self }
    }
}

impl Deref for Entry {
    type Target = Operation;

    fn deref(&self) -> &Operation {
        &self.operation
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.operation.fmt(formatter)
    }
}

impl Serialize for Entry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.operation.serialize(serializer)
    }
}
