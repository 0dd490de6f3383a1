//! Generates the C++ classes whose methods call the C functions.
//!
//! The client has one class, and so does each type of handle. Some recipes are identified by a
//! znode path instead of a handle. Each of those recipes also has a class.

use std::fmt::Write as _;

use pinfold_glue::api::{Arg, Kind, Operation};
use pinfold_glue::table::{API, Entry};

use super::parameter::Parameter;
use super::{comment, list};
use crate::c::comment::with_c_error_names;
use crate::c::{pascal, recipes};

/// A C++ class that owns the handle of a running recipe or watch.
struct Handle {
    /// The name of the class.
    name: &'static str,
    doc: &'static str,
    /// The operations that return this type of handle.
    created_by: &'static [&'static str],
    /// The starts of the names of the operations that take the handle.
    prefixes: &'static [&'static str],
    /// The operation that the destructor calls.
    end: &'static str,
}

impl Handle {
    /// Returns the operations that take the handle, with the destructor's as the last one.
    fn calls(&self) -> impl Iterator<Item = &'static Operation> {
        let calls = self.prefixes.iter().flat_map(|prefix| {
            API.client_operations().filter(move |operation| operation.name.starts_with(prefix))
        });
        let others = calls.filter(|call| is_for_handle(call) && call.name != self.end);
        others.chain([find_operation(self.end)])
    }
}

const HANDLES: &[Handle] = &[
    Handle {
        name: "Hold",
        doc: "A lock or lease that this client holds.",
        created_by: &["lock_acquire", "read_write_lock_acquire", "semaphore_acquire"],
        prefixes: &["hold_"],
        end: "hold_release",
    },
    Handle {
        name: "Leadership",
        doc: "The leadership that this client holds in an election.",
        created_by: &["election_campaign", "election_next_term"],
        prefixes: &["hold_write"],
        end: "election_resign",
    },
    Handle {
        name: "Terms",
        doc: "A candidate that campaigns repeatedly, one term at a time.",
        created_by: &["election_terms"],
        prefixes: &["election_next_term"],
        end: "election_end_terms",
    },
    Handle {
        name: "Observer",
        doc: "An observer that reports changes of the leader.",
        created_by: &["election_observe"],
        prefixes: &[],
        end: "election_ignore",
    },
    Handle {
        name: "Round",
        doc: "A round of a double barrier that this client has entered.",
        created_by: &["double_barrier_enter"],
        prefixes: &[],
        end: "double_barrier_leave",
    },
    Handle {
        name: "Membership",
        doc: "This client's membership in a group.",
        created_by: &["group_join"],
        prefixes: &["group_update"],
        end: "group_leave",
    },
    Handle {
        name: "Members",
        doc: "A watch on the members of a group.",
        created_by: &["group_watch"],
        prefixes: &[],
        end: "group_ignore",
    },
    Handle {
        name: "Cache",
        doc: "A local copy of a znode or subtree.",
        created_by: &["cache_start"],
        prefixes: &["cache_"],
        end: "cache_stop",
    },
    Handle {
        name: "PersistentNode",
        doc: "A recipe that recreates a znode whenever it disappears.",
        created_by: &["persistent_node_start"],
        prefixes: &["persistent_node_"],
        end: "persistent_node_close",
    },
    Handle {
        name: "Partitioner",
        doc: "A member of a group that divides a set of items among its members.",
        created_by: &["partitioner_start"],
        prefixes: &["partitioner_"],
        end: "partitioner_close",
    },
    Handle {
        name: "Consumption",
        doc: "An item of a locking queue that this client has locked for processing.",
        created_by: &["locking_queue_consume"],
        prefixes: &["locking_queue_", "hold_"],
        end: "hold_release",
    },
    Handle {
        name: "Claim",
        doc: "A task that this client has claimed. Destroying an unsettled claim returns the task \
              to the queue, but fails the attempt if an exception is propagating.",
        created_by: &["task_queue_claim"],
        prefixes: &["claim_"],
        end: "claim_release",
    },
    Handle {
        name: "Results",
        doc: "A watch on the results of a task queue or the progress of a task.",
        created_by: &["task_queue_results", "task_queue_progress"],
        prefixes: &["task_queue_"],
        end: "task_queue_ignore",
    },
    Handle {
        name: "Master",
        doc: "A master, which is either the leader or a waiting candidate.",
        created_by: &["master_start"],
        prefixes: &["master_"],
        end: "master_stop",
    },
    Handle {
        name: "Worker",
        doc: "A worker that receives tasks from a master. Destroying it returns its unfinished \
              tasks to the queue, and waits for the running handler. Pass the event's token with \
              each report, because a late report with the default of 0 can end a newer attempt.",
        created_by: &["worker_start"],
        prefixes: &["worker_"],
        end: "worker_stop",
    },
    Handle {
        name: "Watch",
        doc: "A persistent watch.",
        created_by: &["add_watch"],
        prefixes: &[],
        end: "remove_watches",
    },
];

/// The recipes that are identified by a znode path. Each entry holds the prefix of the recipe's
/// operation names and the name of the recipe's method on the client.
///
/// Lookups use the first prefix that matches, so longer prefixes must come before shorter ones.
const PATH_RECIPES: &[(&str, &str)] = &[
    ("election", "election"),
    ("read_write_lock", "read_write_lock"),
    ("lock", "lock"),
    ("semaphore", "semaphore"),
    ("double_barrier", "double_barrier"),
    ("barrier", "barrier"),
    ("counter", "counter"),
    ("group", "group"),
    ("partitions", "partitions"),
    ("tree", "tree"),
    ("locking_queue", "locking_queue"),
    ("queue", "queue"),
    ("task_queue", "task_queue"),
    ("schedule", "schedules"),
];

/// The object that a method operates on. The method passes this object to the C function, directly
/// after the client.
#[derive(Clone, Copy, PartialEq)]
enum Target {
    /// The method operates on the client itself and has no extra argument.
    Client,
    Path,
    Handle,
}

impl Target {
    /// Returns the C++ type of the target and the expression that passes it to the C function.
    fn type_and_argument(self) -> (&'static str, Option<&'static str>) {
        match self {
            Target::Client => ("Nothing", None),
            Target::Path => ("Text", Some("this->target_.c_str()")),
            Target::Handle => ("std::uint64_t", Some("this->target_")),
        }
    }
}

fn find_operation(name: &str) -> &'static Operation {
    let found = API.client_operations().find(|operation| operation.name == name);
    found.unwrap_or_else(|| panic!("the API table has no operation named {name}"))
}

pub(super) fn source() -> String {
    let mut out = "\n// ---- Recipes ----\n\nnamespace detail {\n\n".to_owned();
    for handle in HANDLES {
        let class = format!("{}Calls", handle.name);
        open_class(&mut out, &class, handle.doc, Target::Handle);
        for operation in handle.calls() {
            method(&mut out, operation, method_name(operation.name), Target::Handle);
        }
        close_handle_class(&mut out, handle);
    }
    out.push_str(include_str!("../../../../../bindings/cpp/leader.hpp.in"));
    out.push_str(include_str!("../../../../../bindings/cpp/partitions.hpp.in"));
    for (prefix, _) in PATH_RECIPES {
        open_class(&mut out, &format!("{}Calls", pascal(prefix)), summary(prefix), Target::Path);
        for operation in path_operations(prefix) {
            method(&mut out, operation, method_name(operation.name), Target::Path);
        }
        match *prefix {
            "election" => out.push_str(ELECTION_METHODS),
            "partitions" => out.push_str(PARTITIONS_METHODS),
            _ => {}
        }
        out.push_str("};\n\n");
    }
    open_class(&mut out, "ClientCalls", "The operations of a client.", Target::Client);
    for operation in API.operations.iter().filter(|operation| !is_for_handle(operation)) {
        method(&mut out, operation, method_name(operation.name), Target::Client);
    }
    for operation in API.client_operations() {
        if let Some(name) = operation.name.strip_suffix("_start") {
            method(&mut out, operation, name, Target::Client);
        }
    }
    for (prefix, accessor) in PATH_RECIPES {
        comment(&mut out, "    ", summary(prefix));
        let class = pascal(prefix);
        let _ = writeln!(
            out,
            "    {class}Calls<Mode> {accessor}(const Text& path) const {{\n        \
             return {{this->client_, path, this->mode_}};\n    }}"
        );
    }
    out + "};\n\n}  // namespace detail\n"
}

/// Returns the operations of the entry of [`PATH_RECIPES`] with `prefix`.
fn path_operations(prefix: &str) -> impl Iterator<Item = &'static Operation> {
    API.client_operations().filter(move |operation| path_prefix(operation) == Some(prefix))
}

/// Returns the description of the entry of [`PATH_RECIPES`] with `prefix`.
fn summary(prefix: &str) -> &'static str {
    if prefix == "partitions" {
        return "The items that the live members of a group divide among themselves.";
    }
    let is_own = |entry: &Entry| path_prefix(entry) == Some(prefix);
    let recipe = API.recipes.iter().find(|recipe| recipe.operations.iter().any(is_own));
    recipe.map_or("", |recipe| recipe.doc)
}

/// Returns the fault injection methods of the server class.
pub(super) fn controls() -> String {
    let mut out = String::new();
    for operation in API.server_operations {
        comment(&mut out, "    ", &operation.doc());
        let parameters: Vec<Parameter> = operation.args.iter().map(Parameter::new).collect();
        for parameter in &parameters {
            comment(&mut out, "    ", &format!("- `{}`: {}", parameter.name, parameter.doc));
        }
        let declared: Vec<String> = parameters.iter().map(Parameter::with_default).collect();
        let passed: String =
            parameters.iter().map(|parameter| format!(", {}", parameter.passed)).collect();
        let name = operation.name;
        out.push_str(&list(&format!("    Answer<void> {name}("), &declared, ") const {"));
        let _ = writeln!(
            out,
            "        return to_result(pinfold_server_{name}(server_{passed}));\n    }}"
        );
    }
    out
}

/// Returns the public aliases for the throwing and non-throwing variants of each class.
pub(super) fn aliases() -> String {
    let results = aliases_of("Returning");
    let summary = "/// Variants of the classes above whose calls return a Result instead of \
                   throwing.";
    format!("{}\n{summary}\nnamespace nothrow {{\n{results}}}\n\n", aliases_of("Throwing"))
}

fn aliases_of(mode: &str) -> String {
    let mut out = String::new();
    let handles =
        HANDLES.iter().map(|handle| (handle.name.to_owned(), format!("Basic{}", handle.name)));
    let path_recipes = PATH_RECIPES
        .iter()
        .map(|(prefix, name)| (pascal(name), format!("{}Calls", pascal(prefix))));
    let own = ["Client", "Server", "Term"].map(|name| (name.to_owned(), format!("Basic{name}")));
    for (name, class) in own.into_iter().chain(handles).chain(path_recipes) {
        let _ = writeln!(out, "using {name} = detail::{class}<detail::{mode}>;");
    }
    out
}

/// The methods of an election that are not in the API table.
const ELECTION_METHODS: &str = "    \
    /// Calls `work(const Term&)` on this thread each time that the process is elected, and returns
    /// as pinfold_election_run does. `work` returns nothing or a `Result<void>`. An Error that a
    /// loss has caused only ends the term. Any other exception is rethrown after the resignation.
    template <class Work>
    Answer<void> run(Work work, const ElectionOptions& options = {}) const {
        return Mode::answer(Leading<Mode, Work>(work).run(this->client_, this->target_, options));
    }
    /// Returns whether this client leads, without contacting a server.
    bool is_leader() const {
        return pinfold_election_is_leader(this->client_, this->target_.c_str()) != 0;
    }
    /// Asks run() to stop, and returns immediately. See pinfold_election_stop.
    void stop() const { pinfold_election_stop(this->client_, this->target_.c_str()); }
";

/// The methods of the partitions at a path, none of which is in the API table.
const PARTITIONS_METHODS: &str = "    \
    /// Joins the group as `id`, and calls `work(const std::string& item, const Term&)` once for
    /// each ownership of one of `items`. Returns as pinfold_partitioner_run does.
    ///
    /// Each call has its own thread, so `work` must be callable as const. It returns nothing or a
    /// `Result<void>`. An Error that a loss or an outage has caused only ends that ownership. Any
    /// other exception stops the run, and the first one is rethrown after all work has ended.
    template <class Work>
    Answer<void> run(const Text& id, const Texts& items, const Work& work,
                     const MemberOptions& options = {}) const {
        Owning<Mode, Work> owning(work);
        return Mode::answer(owning.run(this->client_, this->target_, id, items, options));
    }
    /// Asks run() to stop, and returns immediately. See pinfold_partitioner_stop.
    void stop() const { pinfold_partitioner_stop(this->client_, this->target_.c_str()); }
";

/// The `using` declarations that the methods of every class rely on.
const USING_DECLARATIONS: &str = "    \
    using Base::Base;
    template <class T>
    using Answer = typename Mode::template Answer<T>;
    using Waiting = typename Mode::Waiting;

";

fn open_class(out: &mut String, class: &str, summary: &str, target: Target) {
    comment(out, "", summary);
    let (kind, _) = target.type_and_argument();
    let base = format!("Caller<{class}, Mode, {kind}>");
    let _ = writeln!(out, "template <class Mode>\nclass {class} : public {base} {{\npublic:");
    let _ = writeln!(out, "    using Base = {base};");
    out.push_str(USING_DECLARATIONS);
}

/// The statement that fails the attempt if an exception destroys an unsettled claim.
const FAIL_CLAIM_ON_EXCEPTION: &str = r#"        if (std::uncaught_exceptions() > 0)
            return finish(limit, pinfold_claim_fail, pinfold_claim_fail_async, client, handle,
                          "an exception destroyed the claim", 1);
"#;

/// Closes the class for `handle` and declares the `Owned` alias that manages its lifetime.
fn close_handle_class(out: &mut String, handle: &Handle) {
    let name = handle.name;
    let last = handle.end;
    let fields = fields(handle);
    let prefix = if API.entry(last).is_some() { "" } else { "client_" };
    let (limit, unwinding) = match name {
        "Claim" => ("PINFOLD_FOREVER", FAIL_CLAIM_ON_EXCEPTION),
        // Without a timeout, the library would stop waiting for a handler after 10 seconds.
        "Worker" => ("std::numeric_limits<std::int64_t>::max()", ""),
        _ => ("PINFOLD_FOREVER", ""),
    };
    let _ = writeln!(
        out,
        "\nprotected:\n    \
         static void end(pinfold_client_t* client, std::uint64_t handle, bool waits) \
         noexcept {{\n        \
         const std::int64_t limit = waits ? {limit} : 0;\n{unwinding}        \
         finish(limit, pinfold_{prefix}{last}, pinfold_{prefix}{last}_async,\n               \
         client, handle);\n    }}\n}};\n\n\
         template <class Mode>\nusing Basic{name} = Owned<{name}Calls, {fields}, Mode>;\n"
    );
}

/// Returns the name of the struct that holds the fields returned along with `handle`.
fn fields(handle: &Handle) -> String {
    let result = handle.created_by.first().map_or("", |name| find_operation(name).result);
    let result = result.strip_prefix("nullable_").unwrap_or(result);
    let record = API.records.iter().find(|record| record.name == result);
    record.map_or("Nothing".to_owned(), super::records::name)
}

fn is_for_handle(operation: &Operation) -> bool {
    operation.args.first().is_some_and(|arg| [Kind::Recipe, Kind::Watch].contains(&arg.kind))
}

/// Returns the prefix in `PATH_RECIPES` that matches `operation`. Returns `None` if the operation
/// does not belong to a path-based recipe class.
fn path_prefix(operation: &Operation) -> Option<&'static str> {
    let is_session = API.entry(operation.name).is_none();
    if is_session || is_for_handle(operation) || operation.name.ends_with("_start") {
        return None;
    }
    let found = PATH_RECIPES.iter().find(|(prefix, _)| has_prefix(operation.name, prefix));
    match found {
        Some((prefix, _)) => Some(prefix),
        None => panic!("operation {} belongs to no class of pinfold.hpp", operation.name),
    }
}

fn has_prefix(name: &str, prefix: &str) -> bool {
    name.strip_prefix(prefix).is_some_and(|rest| rest.starts_with('_'))
}

/// Returns the method name for an operation, which is its name without the recipe prefix.
fn method_name(name: &'static str) -> &'static str {
    let prefixes = PATH_RECIPES.iter().map(|(prefix, _)| *prefix);
    let others = ["hold", "cache", "persistent_node", "partitioner", "claim", "master", "worker"];
    let own = prefixes.chain(others).find(|prefix| has_prefix(name, prefix));
    let method_name = own.map_or(name, |prefix| &name[prefix.len() + 1..]);
    // We rename `delete` and `remove_watches` to `remove`. `delete` is a C++ keyword, and the
    // plural `remove_watches` would be misleading for a single watch.
    if ["delete", "remove_watches"].contains(&method_name) { "remove" } else { method_name }
}

/// Appends the method for `operation`. An operation with `wait_ms` also gets a `try_` variant.
fn method(out: &mut String, operation: &Operation, name: &str, target: Target) {
    let doc = with_c_error_names(&operation.doc_in(&[]));
    comment(out, "    ", &doc);
    let signature = Signature::new(operation, target, false);
    for parameter in &signature.parameters {
        comment(out, "    ", &parameter.doc);
    }
    if !operation.errors.is_empty() {
        let errors: Vec<String> =
            operation.errors.iter().map(|name| format!("PINFOLD_ERR_{name}")).collect();
        comment(out, "    ", &format!("Errors: {}.", errors.join(", ")));
    }
    signature.write(out, name);
    if operation.waits() {
        let doc = format!("Like {name}(), but returns std::nullopt if `wait` elapses first.");
        comment(out, "    ", &doc);
        Signature::new(operation, target, true).write(out, &format!("try_{name}"));
    }
}

/// The declaration of a method and the arguments that it forwards to the C function.
struct Signature {
    /// The parameters, with the required parameters first.
    parameters: Vec<Declared>,
    /// The argument expressions, in the order that the C function expects.
    passed: Vec<String>,
    /// The name of the `Multi` or `MultiRead` parameter, which may hold a deferred error.
    builder: Option<&'static str>,
    function: String,
    /// The C++ type that the method returns on success.
    result_type: String,
    is_try: bool,
}

struct Declared {
    text: String,
    doc: String,
    default: Option<String>,
}

impl Declared {
    fn declaration(&self) -> String {
        let text = &self.text;
        self.default.as_ref().map_or(text.clone(), |value| format!("{text} = {value}"))
    }
}

impl Signature {
    fn new(operation: &Operation, target: Target, is_try: bool) -> Signature {
        let is_session = API.entry(operation.name).is_none();
        let function = match operation.name {
            "create" => "client_create_ttl".to_owned(),
            name if is_session => format!("client_{name}"),
            _ => recipes::full_function_name(operation),
        };
        let mut signature = Signature {
            parameters: Vec::new(),
            passed: target.type_and_argument().1.into_iter().map(str::to_owned).collect(),
            builder: None,
            function,
            result_type: result_type(operation),
            is_try,
        };
        let (own, set) = recipes::split(recipes::arguments(operation));
        for arg in own.iter().skip(usize::from(target != Target::Client)) {
            signature.add_argument(arg);
            // A late report without its token would end the job's next attempt.
            if arg.name == "token" {
                signature.remove_defaults();
            }
        }
        if operation.name == "create" {
            // The C function takes the TTL before the ACL.
            let ttl_index = signature.passed.len() - 2;
            signature.passed.swap(ttl_index, ttl_index + 1);
        }
        if let Some(set) = set {
            let class = pascal(set.name);
            signature.add(
                format!("const {class}& options"),
                Some("{}"),
                "options",
                "The task options.",
            );
            signature.passed.push(format!("COptions<{class}>(options).get()"));
        }
        if operation.name == "add_watch" {
            signature.add(
                "Watcher watcher".to_owned(),
                None,
                "watcher",
                "Receives the events of the watch.",
            );
            signature.passed.push("watcher.give()".to_owned());
        }
        if recipes::emits_events(operation) {
            let is_required = API.entry(operation.name).is_some_and(|entry| entry.needs_listener);
            let default = if is_required { None } else { Some("{}") };
            let doc = "Receives the events of the returned handle.";
            signature.add("Listener listener".to_owned(), default, "listener", doc);
            signature.passed.push("listener.give()".to_owned());
        }
        // `remove_when_empty` follows the listener, so that a caller can pass only the listener.
        let is_last = |parameter: &Declared| parameter.text.starts_with("bool remove_when_empty");
        signature.parameters.sort_by_key(|it| (it.default.is_some(), is_last(it)));
        signature
    }

    fn add_argument(&mut self, arg: &Arg) {
        if arg.name == "wait_ms" {
            if self.is_try {
                self.add(
                    "milliseconds wait".to_owned(),
                    Some("{}"),
                    "wait",
                    "The maximum time to wait. 0 does not wait.",
                );
                // `wait` comes before all other optional parameters.
                self.parameters.rotate_right(1);
            }
            let limit = if self.is_try { "wait.count()" } else { "std::int64_t{PINFOLD_FOREVER}" };
            return self.passed.push(limit.to_owned());
        }
        if arg.name == "watch" && arg.kind == Kind::Bool {
            let doc = "Receives the next change. No change after the read is missed.";
            self.add("Watcher watcher".to_owned(), Some("{}"), "watcher", doc);
            return self.passed.push("watcher.give()".to_owned());
        }
        let Parameter { declared, default, passed, name, doc } = Parameter::new(arg);
        if [Kind::MultiOps, Kind::ReadOps].contains(&arg.kind) {
            self.builder = Some(name);
        }
        self.add(declared, default.as_deref(), name, &doc);
        self.passed.push(passed);
    }

    fn add(&mut self, declared: String, default: Option<&str>, name: &str, doc: &str) {
        let doc = format!("- `{name}`: {doc}");
        self.parameters.push(Declared { text: declared, doc, default: default.map(str::to_owned) });
    }

    /// Makes all parameters so far required, so that they keep their order.
    fn remove_defaults(&mut self) {
        for parameter in &mut self.parameters {
            parameter.default = None;
        }
    }

    fn write(&self, out: &mut String, name: &str) {
        let Signature { result_type, function, .. } = self;
        let (return_type, run) = if self.is_try {
            (format!("std::optional<{result_type}>"), "try_invoke")
        } else {
            (result_type.clone(), "invoke")
        };
        let parameters: Vec<String> = self.parameters.iter().map(Declared::declaration).collect();
        out.push_str(&list(
            &format!("    Answer<{return_type}> {name}("),
            &parameters,
            ") const {",
        ));
        if let Some(builder) = self.builder {
            let _ = writeln!(
                out,
                "        if ({builder}.refused()) \
                 return Mode::template refuse<{return_type}>(*{builder}.refused());"
            );
        }
        let functions = ["", "_async"].map(|form| format!("pinfold_{function}{form}"));
        let passed: Vec<String> = functions.into_iter().chain(self.passed.clone()).collect();
        let head = format!("        return this->template {run}<{result_type}>(");
        out.push_str(&list(&head, &passed, ");"));
        out.push_str("    }\n");
    }
}

/// Returns the C++ type of the result of `operation`.
fn result_type(operation: &Operation) -> String {
    if let Some(handle) = HANDLES.iter().find(|handle| handle.created_by.contains(&operation.name))
    {
        return format!("Basic{}<Waiting>", handle.name);
    }
    let result = operation.result;
    let name = result.strip_prefix("nullable_").unwrap_or(result);
    let record = |name: &str| API.records.iter().find(|record| record.name == name);
    let own = match name {
        "done" => "void",
        "number" => "std::int64_t",
        "count" => "std::int32_t",
        "truth" => "bool",
        "task" => "std::string",
        "paths" => "std::vector<std::string>",
        "identities" => "std::vector<Identity>",
        "multi_results" => "std::vector<MultiResult>",
        "read_results" => "std::vector<ReadResult>",
        _ => "",
    };
    match (record(name), record(name.strip_suffix('s').unwrap_or(name))) {
        _ if !own.is_empty() => own.to_owned(),
        (Some(one), _) if name != result && !operation.waits() => {
            format!("std::optional<{}>", super::records::name(one))
        }
        (Some(one), _) => super::records::name(one),
        (None, Some(item)) => format!("std::vector<{}>", super::records::name(item)),
        (None, None) => panic!("pinfold.hpp has no C++ type for the result type {result}"),
    }
}
