//! The entry of a recipe operation in the API table.

use std::ops::Deref;

use serde::{Serialize, Serializer};

use crate::api::Operation;

/// A recipe operation, with what the executor and the generators must know about it.
#[derive(Debug)]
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

/// How the executor starts and stops an operation. There is no default, so each operation of the
/// table has to choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ordering {
    /// Starts in the order of the calls, and stops when it is cancelled or the client closes.
    Plain,
    /// Writes to a counter or a queue, other than to return an item. If the caller has a hold, the
    /// write never moves to a later session.
    SessionBound,
    /// Turns something on or off, after the earlier switches of its path. If it is cancelled while
    /// it waits for them, it is never sent.
    Switch,
    /// Starts on the calling thread, because it usually only replaces a value in memory.
    Inline,
    /// May continue for a short time while the client closes, because its work would be repeated if
    /// it were aborted.
    OutlastsClose,
}

impl Operation {
    pub(super) const fn ordered(self, ordering: Ordering) -> Entry {
        Entry {
            operation: self,
            methods: Methods::Derived,
            node_methods: None,
            drains: false,
            needs_listener: false,
            ends_handle: false,
            is_single_request: false,
            ordering,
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
}

impl Deref for Entry {
    type Target = Operation;

    fn deref(&self) -> &Operation {
        &self.operation
    }
}

impl Serialize for Entry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.operation.serialize(serializer)
    }
}
