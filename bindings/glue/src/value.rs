//! The operation results and inbox items that are returned to a binding.

use bytes::Bytes;
use pinfold_client::{
    Acl, ClientInfo, MultiResult, ReadResult, Response, SessionState, Stat, WatchEvent,
};

use crate::Error;

/// The result of a successful operation. See [`crate::table`] for the meaning of each record.
#[derive(Debug, Clone, PartialEq)]
#[allow(missing_docs)] // The API table documents the fields.
pub enum Value {
    Done,
    Created {
        path: String,
        stat: Stat,
    },
    Exists(Option<Stat>),
    Data {
        data: Option<Bytes>,
        stat: Stat,
    },
    Stat(Stat),
    Children {
        names: Vec<String>,
        stat: Stat,
    },
    Acl {
        acl: Vec<Acl>,
        stat: Stat,
    },
    Multi(Vec<MultiResult>),
    /// The results of a `multi_read`. Each read succeeds or fails independently.
    MultiRead(Vec<Result<ReadResult, Error>>),
    Paths(Vec<String>),
    Count(i32),
    Identities(Vec<ClientInfo>),
    Number(i64),
    Bool(bool),
    /// The absence of an optional record.
    Null,
    Record(Record),
    Records(Vec<Record>),
    Job(String),
    Recipe(u64),
}

impl From<Response> for Value {
    fn from(response: Response) -> Value {
        match response {
            Response::Created { path, stat } => Value::Created { path, stat },
            Response::Exists(stat) => Value::Exists(stat),
            Response::Data { data, stat } => Value::Data { data, stat },
            Response::Stat(stat) => Value::Stat(stat),
            Response::Children { names, stat } => Value::Children { names, stat },
            Response::Acl { acl, stat } => Value::Acl { acl, stat },
            Response::Multi(results) => Value::Multi(results),
            Response::MultiRead(results) => {
                let result = |result: Result<_, pinfold_client::Error>| result.map_err(Error::from);
                Value::MultiRead(results.into_iter().map(result).collect())
            }
            Response::Ephemerals(paths) => Value::Paths(paths),
            Response::Count(count) => Value::Count(count),
            Response::Identities(identities) => Value::Identities(identities),
            Response::Deleted | Response::Synced | Response::Done => Value::Done,
        }
    }
}

impl Value {
    /// Returns a count as a number.
    pub(crate) fn number(count: impl TryInto<i64>) -> Value {
        Value::Number(count.try_into().unwrap_or(i64::MAX))
    }

    /// Returns the handle of the recipe that the operation started, if any.
    pub fn handle(&self) -> Option<u64> {
        match self {
            Value::Recipe(recipe) => Some(*recipe),
            Value::Record(record) => match record.get("recipe") {
                Some(Field::Handle(recipe)) => Some(*recipe),
                _ => None,
            },
            _ => None,
        }
    }

    /// Returns `true` if this value holds an item or a claimed job that an operation has taken
    /// from a queue. Dropping the value would lose the item, or use an attempt of the job.
    pub(crate) fn is_dequeued(&self) -> bool {
        matches!(self, Value::Record(record) if record.is_dequeued)
    }
}

/// The result of a recipe operation, as a list of named fields in the order given by the API table.
#[derive(Debug, Clone, PartialEq)]
pub struct Record {
    fields: Vec<(&'static str, Field)>,
    /// Whether this record holds an item or a claimed job that was taken from a queue.
    is_dequeued: bool,
}

/// The value of a field in a [`Record`].
#[derive(Debug, Clone, PartialEq)]
pub enum Field {
    /// A null value.
    Null,
    /// A path or other string.
    Text(String),
    /// A byte string.
    Bytes(Bytes),
    /// An unsigned 32-bit integer.
    Int(u32),
    /// A signed 64-bit integer.
    Long(i64),
    /// A recipe handle.
    Handle(u64),
    /// A boolean.
    Bool(bool),
}

impl Record {
    pub(crate) fn new(fields: impl Into<Vec<(&'static str, Field)>>) -> Record {
        Record { fields: fields.into(), is_dequeued: false }
    }

    pub(crate) fn into_dequeued(self) -> Record {
        Record { is_dequeued: true, ..self }
    }

    /// Consumes the record and returns its fields in order.
    pub fn into_fields(self) -> impl Iterator<Item = (&'static str, Field)> {
        self.fields.into_iter()
    }

    /// Returns the record's fields in order.
    pub fn fields(&self) -> &[(&'static str, Field)] {
        &self.fields
    }

    /// Returns the names of the record's fields in order.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.fields.iter().map(|(name, _)| *name)
    }

    /// Returns the value of the field called `name`, or `None` if there is no such field.
    pub fn get(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|(field_name, _)| *field_name == name).map(|(_, field)| field)
    }
}

/// An entry in the inbox. Items are delivered in the order in which the session observed them,
/// except that the loss of a resource overtakes the items that do not concern its recipe.
#[derive(Debug, Clone, PartialEq)]
pub enum Item {
    /// A submitted operation has completed.
    Reply {
        /// The ticket that was returned when the operation was submitted.
        ticket: u64,
        /// The operation's result.
        result: Result<Value, Error>,
    },
    /// A watch has fired.
    Watch {
        /// The ticket of the operation that set the watch.
        watch: u64,
        /// The change that triggered the watch.
        event: WatchEvent,
    },
    /// The session state has changed.
    State(SessionState),
    /// A running recipe has emitted an event.
    Recipe {
        /// The handle of the recipe that emitted the event.
        recipe: u64,
        /// The emitted event.
        event: RecipeEvent,
    },
    /// The client has closed. This is the last item in the inbox. Every operation has completed
    /// before this item is delivered.
    Closed,
}

/// An event emitted by a running recipe. Fields that do not apply to its `kind` are empty or 0.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[allow(missing_docs)] // The API table documents the fields.
pub struct RecipeEvent {
    pub kind: RecipeEventKind,
    pub job: String,
    pub worker: String,
    pub payload: Bytes,
    pub attempt: u32,
    pub token: i64,
    pub reason: String,
    pub path: String,
    pub item: String,
    /// The error that ended the recipe, if `kind` is `Ended` and the recipe has failed.
    pub error: Option<Box<Error>>,
}

impl RecipeEvent {
    pub(crate) fn of(kind: RecipeEventKind) -> RecipeEvent {
        RecipeEvent { kind, ..RecipeEvent::default() }
    }

    pub(crate) fn job(kind: RecipeEventKind, job: impl ToString) -> RecipeEvent {
        RecipeEvent { job: job.to_string(), ..RecipeEvent::of(kind) }
    }
}

impl From<RecipeEvent> for Record {
    fn from(event: RecipeEvent) -> Record {
        Record::new([
            ("kind", Field::Text(event.kind.name().to_owned())),
            ("task", Field::Text(event.job)),
            ("worker", Field::Text(event.worker)),
            ("payload", Field::Bytes(event.payload)),
            ("attempt", Field::Int(event.attempt)),
            ("token", Field::Long(event.token)),
            ("reason", Field::Text(event.reason)),
            ("path", Field::Text(event.path)),
            ("item", Field::Text(event.item)),
        ])
    }
}

/// The kind of a [`RecipeEvent`]. The discriminants match the values in the API table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[repr(i32)]
#[allow(missing_docs)] // The API table documents the variants.
pub enum RecipeEventKind {
    LeadershipLost = 1,
    Lost = 2,
    LeaderChanged = 3,
    MasterElected = 10,
    MasterDeposed = 11,
    WorkerJoined = 12,
    WorkerLeft = 13,
    TaskAssigned = 14,
    TaskReassigned = 15,
    TaskCompleted = 16,
    TaskDead = 17,
    TaskProgress = 18,
    WorkerWanted = 19,
    Assigned = 20,
    Revoked = 21,
    SessionLost = 22,
    SessionRenewed = 23,
    TaskFailed = 24,
    #[default]
    Ended = 30,
    MemberJoined = 40,
    MemberUpdated = 41,
    MemberLeft = 42,
    NodeAdded = 50,
    NodeChanged = 51,
    NodeRemoved = 52,
    NodeKept = 53,
    NodeGone = 54,
    NodeWaiting = 55,
    Initialized = 60,
    PartitionGained = 70,
    PartitionRevoked = 71,
    PartitionLost = 72,
}

impl RecipeEventKind {
    /// Returns the name of this kind in the API table.
    pub fn name(self) -> &'static str {
        crate::enumeration::name_of("recipe_event_kind", self as i32)
    }

    /// Returns `true` if an event of this kind tells the application to stop working on a resource.
    pub fn is_loss(self) -> bool {
        matches!(self, Self::LeadershipLost | Self::Lost | Self::Revoked | Self::PartitionLost)
    }
}

#[cfg(test)]
mod tests {
    use super::RecipeEventKind as Kind;

    #[test]
    fn event_kind_names_match_the_api_table() {
        let kinds = [
            (Kind::LeadershipLost, "leadership_lost"),
            (Kind::Lost, "lost"),
            (Kind::LeaderChanged, "leader_changed"),
            (Kind::MasterElected, "master_elected"),
            (Kind::MasterDeposed, "master_deposed"),
            (Kind::WorkerJoined, "worker_joined"),
            (Kind::WorkerLeft, "worker_left"),
            (Kind::TaskAssigned, "task_assigned"),
            (Kind::TaskReassigned, "task_reassigned"),
            (Kind::TaskCompleted, "task_completed"),
            (Kind::TaskDead, "task_dead"),
            (Kind::WorkerWanted, "worker_wanted"),
            (Kind::Assigned, "assigned"),
            (Kind::Revoked, "revoked"),
            (Kind::SessionLost, "session_lost"),
            (Kind::SessionRenewed, "session_renewed"),
            (Kind::TaskFailed, "task_failed"),
            (Kind::Ended, "ended"),
            (Kind::MemberJoined, "member_joined"),
            (Kind::MemberUpdated, "member_updated"),
            (Kind::MemberLeft, "member_left"),
            (Kind::NodeAdded, "node_added"),
            (Kind::NodeChanged, "node_changed"),
            (Kind::NodeRemoved, "node_removed"),
            (Kind::NodeKept, "node_kept"),
            (Kind::NodeGone, "node_gone"),
            (Kind::NodeWaiting, "node_waiting"),
            (Kind::Initialized, "initialized"),
            (Kind::PartitionGained, "partition_gained"),
            (Kind::PartitionRevoked, "partition_revoked"),
            (Kind::PartitionLost, "partition_lost"),
        ];
        for (kind, name) in kinds {
            assert_eq!(kind.name(), name);
        }
    }
}
