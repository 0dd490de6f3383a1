//! The arguments whose default in Python or Node is not the API table's, which is that of C.
//!
//! `examples/guides/test_reference.py` compares the pages' defaults with Python's signatures.

const UNSET: &str = "`None` in Python, `undefined` in Node";
const ONLY_C: &str = "only in C";
const GENERATED_ID: &str = "generated in Python and Node";

/// The prefix of some C functions' names, one of their arguments, and its default elsewhere.
const DIFFERENCES: &[(&str, &str, &str)] = &[
    ("cache_next", "wait_ms", "`timeout=None` in Python"),
    ("cache_start", "asked", ONLY_C),
    ("cache_start", "max_depth", "`None` in Python, -1 in Node"),
    ("election_", "priority", UNSET),
    ("master_assign", "worker", UNSET),
    ("master_start", "id", GENERATED_ID),
    ("queue_put_back", "data", ONLY_C),
    ("queue_put", "priority", "required by `PriorityQueue`, absent from `Queue`"),
    ("locking_queue_put", "priority", "`None` in Python and `undefined` in Node also mean 100"),
    ("read_write_lock_acquire", "mode", ONLY_C),
    ("task_queue_claim", "worker", GENERATED_ID),
    ("task_queue_submit_many_keyed", "keys", UNSET),
    ("worker_start", "id", GENERATED_ID),
    ("worker_stop", "grace_ms", "`timeout=None` in Python means 0, `timeoutMs` in Node is 8000"),
    ("", "wait_ms", "`timeout=None` in Python, no `timeoutMs` in Node"),
];

/// Returns the default of `argument` in each language, given its default `in_table`. `function` is
/// the name of the C function without `pinfold_`.
pub(super) fn in_each_language(function: &str, argument: &str, in_table: String) -> String {
    // The table has a flag for a read's watch, but every language takes a callback.
    if argument == "watch" && in_table == "false" {
        return format!("`NULL` in C; {UNSET}");
    }

    let difference = DIFFERENCES
        .iter()
        .find(|(prefix, name, _)| function.starts_with(prefix) && *name == argument);
    match difference {
        Some((.., ONLY_C)) => format!("{in_table}; {ONLY_C}"),
        Some((.., elsewhere)) => format!("{in_table} in C; {elsewhere}"),
        None => in_table,
    }
}
