//! Named accessors for the fields of events.
//!
//! One event type serves all recipes, so the meaning of some fields depends on the event's kind. An
//! accessor names one such meaning.

use super::{FieldType, RecordType};

/// A read-only view of a record's field under another name.
#[derive(Debug)]
#[non_exhaustive]
pub struct Accessor {
    /// The name in snake case.
    pub name: &'static str,
    /// The event kinds that have this value. For any other kind, the accessor returns an empty
    /// value.
    pub kinds: &'static [&'static str],
    field: &'static str,
    summary: &'static str,
}

impl Accessor {
    /// Returns the reference documentation, in full sentences.
    pub fn doc(&self) -> String {
        format!("{}. Set for `{}`.", self.summary, self.kinds.join("`, `"))
    }
}

impl RecordType {
    /// Returns the record's accessors, each with the field that it reads.
    pub fn accessors(&self) -> impl Iterator<Item = (&'static Accessor, &'static FieldType)> {
        let all = accessors_of(self.name);
        let fields = self.fields;
        all.iter().flat_map(move |accessor| {
            let read = fields.iter().filter(|field| field.name == accessor.field);
            read.map(move |field| (accessor, field))
        })
    }
}

const fn accessor(
    name: &'static str,
    field: &'static str,
    kinds: &'static [&'static str],
    summary: &'static str,
) -> Accessor {
    Accessor { name, kinds, field, summary }
}

fn accessors_of(record: &str) -> &'static [Accessor] {
    match record {
        "recipe_event" => RECIPE_EVENT,
        _ => &[],
    }
}

static RECIPE_EVENT: &[Accessor] = &[
    accessor(
        "member",
        "worker",
        &["member_joined", "member_updated", "member_left"],
        "The ID of the group member",
    ),
    accessor("capacity", "attempt", &["member_joined", "member_updated"], "The member's capacity"),
    accessor(
        "data",
        "payload",
        &[
            "leader_changed",
            "member_joined",
            "member_updated",
            "node_added",
            "node_changed",
            "task_progress",
        ],
        "The data of the leader, member, znode or progress report",
    ),
    accessor("mzxid", "token", &["node_added", "node_changed"], "The zxid that last set the data"),
    accessor(
        "ephemeral_owner",
        "token",
        &["node_waiting"],
        "The ID of the session that owns the other znode, or 0 if that znode is persistent",
    ),
    accessor("name", "item", &["assigned"], "The name of the job's handler, if it has one"),
    accessor("result", "payload", &["task_completed"], "The result, in a watch on results"),
    accessor("error_code", "token", &["session_lost"], "The code of the error that ended a watch"),
    accessor("error_name", "item", &["session_lost"], "The name of the error that ended a watch"),
];

#[cfg(test)]
mod tests {
    use super::accessors_of;
    use crate::table::API;

    #[test]
    fn accessors_name_existing_fields_and_kinds() {
        let known = API.variants("recipe_event_kind");
        for record in API.records {
            assert_eq!(record.accessors().count(), accessors_of(record.name).len());
            for (accessor, _) in record.accessors() {
                assert!(record.fields.iter().all(|field| field.name != accessor.name));
                for kind in accessor.kinds {
                    assert!(known.iter().any(|variant| variant.name == *kind), "{kind}");
                }
            }
        }
    }
}
