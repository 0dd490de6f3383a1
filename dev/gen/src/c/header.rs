//! Generates the C header and the list of exported symbols.
//!
//! cbindgen extracts the types and prototypes from the sources of the C crate. The status codes and
//! enumerations come from the API table.

use std::fmt::Write;
use std::path::PathBuf;

use pinfold_glue::api::Enum;
use pinfold_glue::table::API;
use xtask::build::workspace;

use super::sections;
use crate::Outputs;

pub(crate) fn outputs() -> Outputs {
    let header = header();
    let symbols = symbols(&header);
    vec![
        (PathBuf::from("include/pinfold.h"), header),
        (PathBuf::from("include/pinfold.symbols"), symbols),
    ]
}

fn header() -> String {
    let crate_dir = workspace::root().join("bindings/c");
    let mut config = match cbindgen::Config::from_file(crate_dir.join("cbindgen.toml")) {
        Ok(config) => config,
        Err(error) => panic!("bindings/c/cbindgen.toml: {error}"),
    };
    let (subject, rules) = PREAMBLE.split_once("@CONTENTS@\n").unwrap_or((PREAMBLE, ""));
    config.header = Some([subject, &sections::contents(), rules.trim_end()].concat());
    config.after_includes = Some(constants());
    let mut builder = cbindgen::Builder::new().with_config(config);
    for source in sections::sources() {
        builder = builder.with_src(workspace::root().join(source));
    }
    let mut text = Vec::new();
    match builder.generate() {
        Ok(bindings) => bindings.write(&mut text),
        Err(error) => panic!("cbindgen: {error}"),
    }
    sections::with_titles(&tidy(&String::from_utf8_lossy(&text)))
}

/// Cleans up cbindgen's output, such as the extra space that it writes after a renamed pointer
/// type.
fn tidy(text: &str) -> String {
    let mut text = text.replace("* const *", "*const *");
    for pointer in ["const char *", "const void *", "_t *", "*const *"] {
        text = text.replace(&format!("{pointer} "), pointer);
    }
    let strip_struct_keyword = |line: &str| {
        if line.starts_with("typedef struct") {
            line.to_owned()
        } else {
            // Every struct has a typedef, so the `struct` keyword is redundant.
            line.trim_end().replace("struct pinfold_", "pinfold_")
        }
    };
    let lines: Vec<String> = text.lines().map(strip_struct_keyword).collect();
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    collapse_short_comments(&lines).join("\n") + "\n"
}

/// Collapses cbindgen's three-line comments into one line where the text fits.
fn collapse_short_comments(lines: &[&str]) -> Vec<String> {
    let mut out = Vec::new();
    let mut rest = lines;
    while let [line, after @ ..] = rest {
        rest = after;
        let indent = line.len() - line.trim_start().len();
        if let [text, end, after @ ..] = after
            && line.trim_start() == "/**"
            && end.trim_start() == "*/"
            && let Some(text) = text.trim_start().strip_prefix("* ")
            && indent + text.len() + 7 <= 100
        {
            out.push(format!("{}/** {text} */", " ".repeat(indent)));
            rest = after;
        } else {
            out.push((*line).to_owned());
        }
    }
    out
}

/// Returns the sorted names of all functions in `header`, one per line.
fn symbols(header: &str) -> String {
    let mut names: Vec<&str> = header
        .lines()
        .filter(|line| !line.starts_with([' ', '*', '/', '#', '}']) && !line.contains("(*"))
        .filter_map(|line| line.split('(').next()?.split([' ', '*']).next_back())
        .filter(|name| name.starts_with("pinfold_") && !name.ends_with(';'))
        .filter(|name| header.contains(&format!("{name}(")))
        .collect();
    names.sort_unstable();
    names.dedup();
    names.join("\n") + "\n"
}

fn constants() -> String {
    let mut out = String::from("\n");
    let mut version = API.version.split('.');
    for part in ["MAJOR", "MINOR", "PATCH"] {
        let number = version.next().unwrap_or("0");
        // Writing to a `String` cannot fail.
        let _ = writeln!(out, "#define PINFOLD_VERSION_{part} {number}");
    }
    let _ = writeln!(out, "#define PINFOLD_VERSION \"{}\"\n", API.version);
    out.push_str("/** Matches any version when passed as a `version` argument. */\n");
    out.push_str("#define PINFOLD_ANY_VERSION (-1)\n\n");
    out.push_str("/** Waits indefinitely when passed as a `timeout_ms` argument. */\n");
    out.push_str("#define PINFOLD_FOREVER (-1)\n\n");
    out.push_str("/** The `priority` of an election candidate that has no priority. */\n");
    out.push_str("#define PINFOLD_NO_PRIORITY (-1)\n\n");
    out.push_str("/** The default `priority` of a queue item. */\n");
    out.push_str("#define PINFOLD_USUAL_PRIORITY 100\n\n");
    statuses(&mut out);
    for entry in API.enums {
        enumeration(&mut out, entry);
    }
    out.push_str(C_ONLY_ENUMS);
    out
}

fn statuses(out: &mut String) {
    out.push_str(
        "/** The status of a call, either PINFOLD_OK or a PINFOLD_ERR_* value. Pinfold's own\n \
         * codes are -1000 and below, and the rest are ZooKeeper's. A newer server may return\n \
         * codes that are not listed here. */\n\
         typedef int32_t pinfold_status_t;\n\nenum {\n    /** Success. */\n    PINFOLD_OK = 0,\n",
    );
    for error in API.errors {
        comment(out, "    ", error.doc);
        let _ = writeln!(out, "    PINFOLD_ERR_{} = {},", error.name, error.code);
    }
    close_enum(out);
}

fn enumeration(out: &mut String, entry: &Enum) {
    let name = entry.name.strip_suffix("_kind").unwrap_or(entry.name).to_uppercase();
    comment(out, "", &format!("{} Values are int32_t.", entry.doc));
    out.push_str("enum {\n");
    for variant in entry.variants {
        comment(out, "    ", variant.doc);
        let variant_name = variant.name.to_uppercase();
        let _ = writeln!(out, "    PINFOLD_{name}_{variant_name} = {},", variant.value);
    }
    close_enum(out);
}

/// Appends `text` as a wrapped C doc comment.
fn comment(out: &mut String, indent: &str, text: &str) {
    let mut line = format!("{indent}/**");
    for word in text.split_whitespace() {
        if line.len() + word.len() + 4 > 100 {
            let _ = writeln!(out, "{line}");
            line = format!("{indent} *");
        }
        line.push(' ');
        line.push_str(word);
    }
    let _ = writeln!(out, "{line} */");
}

/// Closes an `enum`, removing the trailing comma because C++98 does not allow it.
fn close_enum(out: &mut String) {
    out.truncate(out.trim_end().trim_end_matches(',').len());
    out.push_str("\n};\n\n");
}

const C_ONLY_ENUMS: &str = "\
/** Where the callbacks of a client run. Values are int32_t. */
enum {
    /** The library runs callbacks on a dedicated thread for each client. */
    PINFOLD_CALLBACKS_THREAD = 0,
    /** The application runs callbacks by calling pinfold_client_poll. */
    PINFOLD_CALLBACKS_POLL = 1
};

/** The special retry delays of pinfold_attempt_fail. Values are int64_t. */
enum {
    /** The next attempt starts after the job's backoff. */
    PINFOLD_RETRY_BACKOFF = -2,
    /** The job fails without another attempt. */
    PINFOLD_RETRY_NEVER = -3,
    /** The handler has done nothing, because the arguments do not fit it. Other workers try the
     * job, which uses no attempt, and the job fails if none of them accepts it. */
    PINFOLD_RETRY_DECLINE = -4
};

/** The permission bits of an ACL entry. Values are int32_t. */
enum {
    /** Allows reading the data and listing the children. */
    PINFOLD_PERM_READ = 1,
    /** Allows setting the data. */
    PINFOLD_PERM_WRITE = 2,
    /** Allows creating children. */
    PINFOLD_PERM_CREATE = 4,
    /** Allows deleting children. */
    PINFOLD_PERM_DELETE = 8,
    /** Allows setting the ACL. */
    PINFOLD_PERM_ADMIN = 16,
    /** Grants all permissions. */
    PINFOLD_PERM_ALL = 31
};

/** The type of the value at a location in a JSON document. Values are int32_t. */
enum {
    /** There is no value at the location. */
    PINFOLD_JSON_NOTHING = 0,
    /** The value is null. */
    PINFOLD_JSON_NULL = 1,
    /** The value is a boolean. */
    PINFOLD_JSON_TRUTH = 2,
    /** The value is a number. */
    PINFOLD_JSON_NUMBER = 3,
    /** The value is a string. */
    PINFOLD_JSON_TEXT = 4,
    /** The value is an array. */
    PINFOLD_JSON_LIST = 5,
    /** The value is an object. */
    PINFOLD_JSON_OBJECT = 6
};
";

const PREAMBLE: &str = "\
/* pinfold.h: the C interface of Pinfold. Generated by `cargo x gen`; do not edit.
 *
 * Pinfold uses the wire protocol of Apache ZooKeeper, so this client works with both Pinfold and
 * ZooKeeper servers.
 *
 * Most programs need only these functions:
 *
 * - Running jobs: pinfold_app_new, pinfold_app_task, pinfold_app_work, pinfold_app_free.
 * - In a handler: pinfold_attempt_args, pinfold_attempt_result, pinfold_attempt_fail.
 * - Submitting jobs: pinfold_app_submit, pinfold_job_result, pinfold_job_free.
 * - Sessions: pinfold_client_options_init, pinfold_client_connect, pinfold_client_free.
 * - Znodes: pinfold_client_create, pinfold_client_get, pinfold_client_set, pinfold_client_delete.
 * - Results: pinfold_reply_data, pinfold_reply_free, pinfold_last_message.
 * - Locks: pinfold_lock_acquire, pinfold_client_holds, pinfold_hold_release.
 * - Elections: pinfold_election_run, pinfold_client_holds, pinfold_hold_write.
 * - Partitions: pinfold_partitioner_run, pinfold_client_holds, pinfold_hold_write.
 * - Watches: pinfold_watch_data, pinfold_watch_children, pinfold_watch_owners.
 *
@CONTENTS@
 * The following rules apply to every function unless its documentation states otherwise.
 *
 * Calling styles. The functions of an App block. Each operation of a client has a blocking form,
 * which takes a timeout and returns a reply, and an _async form, which takes a callback. In thread
 * mode, the library runs callbacks on a dedicated thread for each client. In poll mode, the
 * application runs them by calling pinfold_client_poll when the descriptor from pinfold_client_fd
 * is readable. Plain requests take effect in the order of the calls. Only some operations of the
 * recipes do, which the manual lists under Ordering in docs/reference/sessions.md.
 *
 * Ordering. The callbacks of a client never run concurrently, and they run in the order in which
 * the session observed the events. A watch event arrives before any reply that shows the new data.
 *
 * Callbacks. A callback may call any function, including the blocking forms, with these exceptions
 * that return PINFOLD_ERR_WOULD_DEADLOCK: pinfold_client_poll, pinfold_election_run and
 * pinfold_partitioner_run on the same client, and the drain functions if that client runs a worker.
 * While the client is disconnected, a blocking form fails with PINFOLD_ERR_CONNECTION_LOSS as soon
 * as it delays the notice of a loss.
 *
 * A callback that blocks delays the later callbacks of its client, but the session stays alive. A
 * callback must therefore not wait for anything that depends on a later callback of the same
 * client, such as the result of a task that the client's own worker processes. If a worker's
 * callback is still running after its task's deadline, the worker is treated as full, and the tasks
 * assigned to it in the meantime move to other workers.
 *
 * Requests that callbacks submit through _async forms are batched. The library sends the batch when
 * the pending callbacks have returned, or before a callback blocks in a library function. A
 * callback must not wait for such a request by other means, such as a semaphore.
 *
 * A callback must return normally and must not exit through longjmp. If a C++ exception escapes
 * from a callback on Linux, the library catches it and treats the callback as failed. See
 * pinfold_callback_failed. On macOS, such an exception terminates the process.
 *
 * Ownership. Arguments are borrowed for the duration of the call, and the library copies anything
 * that it needs for longer. The library keeps user_data until it calls the destroy function, which
 * happens exactly once, even if the call fails. The arguments of a callback are valid only until
 * the callback returns. Unless `reply` is NULL, a blocking form stores a reply on both success and
 * failure, and the caller must free it with pinfold_reply_free. Pointers obtained from a reply are
 * valid until the reply is freed.
 *
 * Removal. A blocking call that removes a watch or ends a recipe returns after the last call of its
 * callback, and after its user_data has been destroyed. It waits for that until timeout_ms elapses,
 * or for 10 seconds if timeout_ms is negative, and then logs an error. The callback must therefore
 * not wait for the caller, for example on a mutex. A call from a callback does not wait. In poll
 * mode, the call only waits for a running callback, and a recipe's last event arrives in a later
 * poll.
 *
 * Timeouts. timeout_ms limits how long a blocking form waits, in milliseconds. A negative value
 * means no limit. After PINFOLD_ERR_TIMEOUT, a session request stays in flight and may still be
 * applied, while a recipe operation is cancelled and may have been partially applied. A call also
 * returns PINFOLD_ERR_TIMEOUT, with the outcome PINFOLD_OUTCOME_NOT_APPLIED, if a lock, lease or
 * item is not available within wait_ms, or immediately if wait_ms is 0. PINFOLD_OK therefore always
 * means that the caller acquired the lock, lease or item.
 *
 * Errors. Functions return a status and never abort the process. Misuse is reported like any other
 * error:
 *
 * - PINFOLD_ERR_INVALID_HANDLE for a handle that is NULL, freed or unknown.
 * - PINFOLD_ERR_INVALID_ARGUMENT for a string that is not valid UTF-8.
 * - PINFOLD_ERR_CLOSED for a client that has been closed.
 * - PINFOLD_ERR_FORKED for a handle created before a fork. A child must create its own client.
 *
 * In addition to the errors listed for each function, every operation can fail with
 * PINFOLD_ERR_CONNECTION_LOSS, PINFOLD_ERR_SESSION_EXPIRED, PINFOLD_ERR_BAD_ARGUMENTS or
 * PINFOLD_ERR_IN_FLIGHT_FULL. Use pinfold_reply_outcome to find out whether a failed call may have
 * taken effect.
 *
 * Strings and buffers. All strings are NUL-terminated UTF-8. Invalid UTF-8 in the reason or trace
 * of a failure is replaced with U+FFFD. A buffer that exceeds the client's max_request_bytes is
 * rejected without being read. A multi or a JSON document has no client, and accepts up to 2 GiB.
 *
 * Threads. Every function may be called from any thread, including in exit handlers and static
 * destructors. Callbacks and handlers have the default stack size of a pthread, and at least 2 MiB.
 * The library's threads block signals, so signal handlers run on the application's threads. A
 * process spawned from a callback inherits the blocked signals. Unblock them with sigprocmask
 * between fork and exec. An App's handler has the signal mask of its worker's caller instead, and
 * the work of pinfold_partitioner_run has that of the function's caller.
 */
";
