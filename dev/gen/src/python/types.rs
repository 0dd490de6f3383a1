//! The Python names, types and literals for the entries of the API table.

use pinfold_glue::api::{Default, Kind, Operation};

/// Class names for the errors whose default name would shadow a Python builtin.
const RENAMED: &[(&str, &str)] =
    &[("SYSTEM_ERROR", "ServerSystemError"), ("TIMEOUT", "CallTimeoutError")];

pub(super) fn class_of(error: &str) -> String {
    if let Some((_, name)) = RENAMED.iter().find(|(from, _)| *from == error) {
        return (*name).to_owned();
    }
    let stem = error.strip_suffix("_ERROR").unwrap_or(error);
    format!("{}Error", pascal(&stem.to_lowercase()))
}

pub(super) fn pascal(name: &str) -> String {
    let capital = |word: &str| {
        let (first, rest) = word.split_at(word.len().min(1));
        format!("{}{rest}", first.to_uppercase())
    };
    name.split('_').map(capital).collect()
}

/// Returns the Python type of a record field or option.
pub(super) fn kind_name(kind: Kind, nullable: bool) -> &'static str {
    match kind {
        Kind::Text if nullable => "str | None",
        Kind::Path | Kind::Text => "str",
        Kind::TextList => "list[str]",
        Kind::Bytes => "bytes",
        Kind::NullableBytes => "bytes | None",
        Kind::I32 | Kind::U32 | Kind::I64 | Kind::Watch | Kind::Recipe => "int",
        Kind::Bool => "bool",
        Kind::CreateMode => "CreateMode",
        Kind::WatchMode => "WatchMode",
        Kind::WatchType => "WatchType",
        Kind::TlsVerify if nullable => "TlsVerify | None",
        Kind::TlsVerify => "TlsVerify",
        Kind::LockMode => "LockMode",
        Kind::LockLayout => "LockLayout",
        Kind::ElectionLayout => "ElectionLayout",
        Kind::AssignmentStrategy => "AssignmentStrategy",
        Kind::MissedTimes => "MissedTimes",
        Kind::F64 => "float",
        Kind::BytesList => "list[bytes]",
        Kind::Properties => "dict[str, str] | None",
        Kind::AclList if nullable => "list[Acl] | None",
        Kind::AclList => "list[Acl]",
        Kind::MultiOps => "list[MultiOp]",
        Kind::ReadOps => "list[ReadOp]",
        Kind::IdentityList => "list[Identity]",
        Kind::MultiResults => "list[Created | Stat | None]",
        Kind::AuthList => "tuple[tuple[str, bytes], ...]",
        Kind::Stat => "Stat",
        Kind::NullableStat => "Stat | None",
        Kind::Template | Kind::Calls | Kind::Job | Kind::Hold => "object",
    }
}

/// Returns the Python type of an argument, which can be broader than the type of a field.
pub(super) fn argument_type(kind: Kind) -> &'static str {
    match kind {
        Kind::Bytes => "bytes | bytearray | memoryview",
        Kind::NullableBytes => "bytes | bytearray | memoryview | None",
        Kind::TextList => "Sequence[str]",
        Kind::Properties => "Mapping[str, str]",
        Kind::AclList => "Sequence[Acl]",
        Kind::MultiOps => "Sequence[MultiOp]",
        Kind::ReadOps => "Sequence[ReadOp]",
        other => kind_name(other, false),
    }
}

pub(super) fn argument_default(kind: Kind, default: Default) -> String {
    match (kind, default) {
        (_, Default::Variant(name)) => {
            format!("{}.{}", kind_name(kind, false), name.to_uppercase())
        }
        (Kind::Text, Default::Empty) => "\"\"".to_owned(),
        (Kind::Bytes | Kind::NullableBytes, Default::Empty) => "b\"\"".to_owned(),
        (_, default) => literal(default),
    }
}

pub(super) fn literal(default: Default) -> String {
    match default {
        Default::Number(number) => number.to_string(),
        Default::Real(number) => format!("{number:?}"),
        Default::Bool(true) => "True".to_owned(),
        Default::Bool(false) => "False".to_owned(),
        Default::Null | Default::ClientAcl => "None".to_owned(),
        Default::Empty => "()".to_owned(),
        Default::Variant(name) => format!("\"{name}\""),
    }
}

/// Returns the Python type of the result of `operation`, and the function that converts the native
/// value to it, if one is needed.
pub(super) fn result_of(operation: &Operation) -> (&'static str, Option<&'static str>) {
    match operation.result {
        "done" => ("None", None),
        "truth" => ("bool", None),
        "count" | "number" => ("int", None),
        "task" => ("str", None),
        "paths" => ("list[str]", None),
        "stat" => ("Stat", None),
        "nullable_stat" => ("Stat | None", None),
        "created" => ("Created", Some("to.created")),
        "data" => ("Data", Some("to.data")),
        "nullable_data" => ("Data | None", Some("to.cached")),
        "children" => ("Children", Some("to.children")),
        "acl_result" => ("AclResult", Some("to.acl_result")),
        "multi_results" => ("list[Created | Stat | None]", Some("to.multi_results")),
        "read_results" => ("list[Data | list[str] | Error]", Some("to.read_results")),
        "identities" => ("list[Identity]", Some("to.identities")),
        "participants" => ("list[Participant]", Some("to.participants")),
        "members" => ("list[Member]", Some("to.members")),
        "nullable_leader" => ("Leader | None", Some("to.leader")),
        "kept_node" => ("KeptNode", Some("KeptNode._make")),
        "nullable_kept_node" => ("KeptNode | None", Some("to.kept_node")),
        "partitions" => ("list[Partition]", Some("to.partitions")),
        "nullable_queue_item" => ("QueueItem | None", Some("to.queue_item")),
        "task_result" => ("TaskResult", Some("TaskResult._make")),
        "nullable_task_status" => ("TaskStatus | None", Some("to.task_status")),
        "queue_counts" => ("QueueCounts", Some("QueueCounts._make")),
        "queue_metrics" => ("QueueMetrics", Some("QueueMetrics._make")),
        "dead_letters" => ("list[DeadLetter]", Some("to.dead_letters")),
        "schedules" => ("list[Schedule]", Some("to.schedules")),
        other => panic!("{}: the result {other} has no Python type in {}", operation.name, file!()),
    }
}

#[cfg(test)]
mod tests {
    use super::class_of;

    #[test]
    fn error_classes_do_not_shadow_builtins() {
        assert_eq!(class_of("NO_NODE"), "NoNodeError");
        assert_eq!(class_of("MARSHALLING_ERROR"), "MarshallingError");
        assert_eq!(class_of("TIMEOUT"), "CallTimeoutError");
    }
}
