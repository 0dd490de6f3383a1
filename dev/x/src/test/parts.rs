//! The parts of `cargo x test`.
//!
//! The parts form two levels, [`BASIC`] and [`EXTENDED`]. A level is a sequence of stages. Its
//! first stage builds what the others use.

use std::time::{SystemTime, UNIX_EPOCH};

/// The number of seeds that are reserved for each day's long runs.
const SEEDS_PER_DAY: u64 = 10_000;

/// Parts that run in parallel. More parts than cores run at a time, because many of them mostly
/// wait for timeouts.
pub(super) struct Stage {
    /// The parts that each thread runs first, in order.
    pub(super) lanes: &'static [&'static [Part]],
    /// The parts that any thread takes once its lane is done, slowest first.
    pub(super) shared: &'static [Part],
}

/// A test suite, which is run as a `cargo x` command.
pub(super) struct Part {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    /// The subcommand and its fixed options, separated by spaces.
    command: &'static str,
    /// Additional options for a normal run.
    short: &'static str,
    /// Additional options for a run with `--all`. A range of `--seeds` counts from the day's first.
    long: &'static str,
    /// The word that must precede the user's arguments, such as `--only`. May be empty.
    separator: &'static str,
    /// Whether the part runs only with `--all` or by name.
    pub(super) is_long_only: bool,
}

/// The level that `cargo x test` runs.
pub(super) const BASIC: &[Stage] = &[
    Stage { lanes: &[&[CLIPPY]], shared: &[] },
    Stage { lanes: &[&[PYTHON], &[NODE], &[RUST], C_LANE, &[JOBS], &[HANDOVER]], shared: &[] },
];

/// The level that `cargo x test --extended` runs.
pub(super) const EXTENDED: &[Stage] = &[
    Stage { lanes: &[&[HARNESS_CLIPPY], &[DENY, CHECK, MACOS]], shared: &[] },
    Stage { lanes: EXTENDED_TEST_LANES, shared: &[] },
    Stage {
        lanes: &[KOTLIN_LANE, CROSS_LANGUAGE_LANE, COMPUTE_LANE, WAITING_LANE],
        shared: SERVER_PARTS,
    },
];

const CHECK: Part =
    Part::new("check", "Run the formatters, linters and type checkers, and check generated files")
        .runs("check rustfmt python javascript kotlin shell generated tidy");
const MACOS: Part =
    Part::new("macos", "Compile the C programs for macOS; with --all, also run clippy for it")
        .runs("check macos-headers")
        .options("", "macos-clippy");
const CLIPPY: Part = Part::new("clippy", "Build the product and its tests with clippy")
    .runs("check --no-harnesses clippy");
const PYTHON: Part = Part::new("python", "Test the Python package")
    .runs("build python --test")
    .level("--level basic")
    .arguments_after("--");
const NODE: Part = Part::new("node", "Test the Node package")
    .runs("build node --test")
    .level("--level basic")
    .arguments_after("--only");
const JOBS: Part =
    Part::new("jobs", "Run the shared job cases in Python and Node").runs("part jobs");
const HANDOVER: Part = Part::new("handover", "Test jobs that wait for a busy event loop or a lock")
    .runs("part handover")
    .options("-m quick --maxprocesses=2", "");
const RUST: Part = Part::new("rust", "Run the unit and integration tests of the product")
    .runs("part rust")
    .level("--level basic")
    .arguments_after("--");

/// Both parts compile examples/01-hello/hello.c to the same file.
const C_LANE: &[Part] = &[
    Part::new("c", "Test the C library, its headers and its installation")
        .runs("build capi --test")
        .level("--language c --level basic")
        .arguments_after("--only"),
    Part::new("examples", "Run every example in Rust, Python, Node and C")
        .runs("part examples --languages rust,python,node,c"),
];

const HARNESS_CLIPPY: Part =
    Part::new("harness-clippy", "Build the test harnesses with clippy").runs("check clippy");
const DENY: Part =
    Part::new("deny", "Check the licences, sources and macOS libraries of the dependencies")
        .runs("check deny");

/// The tests that the parts of the basic level leave out. They have their own stage, because their
/// many processes would starve the servers of the fault tests.
const EXTENDED_TEST_LANES: &[&[Part]] = &[
    &[Part::new("python-extended", "Run the extended tests of Python, and check the type stubs")
        .runs("build python --test --level extended")],
    &[Part::new("rust-extended", "Run the extended tests of Rust, and the documentation tests")
        .runs("part rust --level extended")],
    &[Part::new("node-extended", "Run the extended tests of Node")
        .runs("build node --test --level extended")],
    &[Part::new("c-extended", "Test the static C library, and the C++ header and CMake targets")
        .runs("build capi --test --language c --level extended")],
    &[Part::new("handover-extended", "Run further cells of the hand-over table")
        .runs("part handover -m extended --maxprocesses=4")],
];

/// The parts that use the Kotlin package, which is built in place, and then the resolver's tests.
const KOTLIN_LANE: &[Part] = &[
    Part::new("kotlin", "Test the Kotlin package on Pinfold and on Apache ZooKeeper")
        .runs("build kotlin --test")
        .options("", "--long")
        .arguments_after("--only"),
    Part::new("kotlin-examples", "Run every example in Kotlin")
        .runs("part examples --languages kotlin"),
    Part::new("guides", "Run the programs from the guides and the migration tables")
        .runs("part guides")
        .options("--quick", ""),
    Part::new("released-examples", "Run the last release's examples in every language")
        .runs("part examples --released"),
    // The short form has all Rust programs, and those of the tutorials that finish quickly.
    Part::new("released-guides", "Run the programs from the last release's guides")
        .runs("part guides --released")
        .options("app/remote test_service export store znodes lock. submit.", ""),
    Part::new("names", "Test host names with the real resolver and failing name servers")
        .runs("part guides names"),
];

/// The parts that compile the same C programs.
const CROSS_LANGUAGE_LANE: &[Part] = &[
    Part::new("conformance", "Test every language and the wire protocol on both servers")
        .runs("conformance"),
    Part::new("older", "Test the client on older Apache ZooKeeper releases")
        .runs("conformance")
        .options(
            "--languages rust --quick --zookeeper 3.4.14,3.5.10,3.6.4,3.8.6,3.9.7",
            "--zookeeper all",
        ),
    Part::new("demo", "Run masters and workers in four languages and kill some of them")
        .runs("demo")
        .options("--tasks 600", "--tasks 600"),
    Part::new("outages", "Use every recipe in every language while the server goes down")
        .runs("chaos outages")
        .options("--rounds 6", ""),
    Part::new("fleet", "Run jobs in Python, Node and C while workers and servers fail")
        .runs("chaos fleet")
        .options("--seeds 0..2 --seconds 20", "--seeds 0..20"),
    Part::new("certificates", "Run jobs while all certificates and authorities are replaced")
        .runs("chaos fleet --rotate-certificates"),
    Part::new("bench", "Check that every benchmark produces a result")
        .runs("bench --quick")
        .long_only(),
];

/// The parts that spend most of their time waiting for timeouts.
const WAITING_LANE: &[Part] = &[
    Part::new("suites", "Run the test suites of third-party clients on Pinfold")
        .runs("conformance suites")
        .options("--quick --only-pinfold", ""),
    Part::new("clients", "Run kazoo, libzookeeper_mt, zkCli, the Java client and Curator")
        .runs("conformance clients"),
    Part::new("recipes", "Run the recipe tests on Apache ZooKeeper")
        .runs("conformance recipes")
        .long_only(),
    Part::new("older-recipes", "Test caches on releases with and without persistent watches")
        .runs("conformance recipes")
        .options("--zookeeper 3.4.14,3.6.4 -- data::cache", "--zookeeper all"),
];

/// The parts that can run beside any other.
const SERVER_PARTS: &[Part] = &[
    Part::new("released", "Open the data of every release, and share a queue with the last one")
        .runs("conformance released"),
    Part::new("cpp", "Test the C++ wrapper and examples").runs("build capi --test --language cpp"),
    Part::new("migration", "Move the data of a killed Apache ZooKeeper to Pinfold and back")
        .runs("conformance migration")
        .options("--zookeeper 3.4.14,3.10.0 --kafka", "--zookeeper all --kafka"),
    Part::new("console", "Test the web console in Chromium").runs("part console"),
    Part::new("harnesses", "Run the tests of the harnesses and the seed inputs of the fuzzers")
        .runs("part rust --harnesses")
        .arguments_after("--"),
    // Only the long form has the test with Kubernetes, whose API server is a download of 200 MB.
    Part::new("operations", "Test the units, the Compose file, the manifests and the alert rules")
        .runs("part guides operations")
        .options("", "kubernetes"),
    Part::new("crash", "Kill the server with SIGKILL under a write load")
        .runs("chaos crash")
        .options("--rounds 5", "--rounds 100"),
    Part::new("chaos", "Kill, pause and partition three servers, and check what clients observe")
        .runs("chaos faults")
        .options("--minutes 0.6 --clients 20", "--minutes 10"),
    Part::new("overload", "Keep three servers with capped memory full of jobs, and drain them")
        .runs("chaos faults")
        .options("--overload 160 --minutes 0.03", "--overload 512 --minutes 10"),
    Part::new("lifecycle", "Test first starts, edited settings, lost disks and operator mistakes")
        .runs("chaos lifecycle")
        .options("--quick", ""),
    Part::new("upgrade", "Upgrade three servers of the last release, one at a time")
        .runs("chaos lifecycle --upgrade"),
    Part::new("recovery", "Back up, wipe, restore and reconfigure ensembles in random order")
        .runs("chaos recovery")
        .options("--seeds 0..4", "--seeds 0..300"),
    Part::new("runbook", "Carry out every procedure of docs/runbook.md as it is written")
        .runs("chaos runbook"),
    Part::new("differential", "Send the same random requests to Pinfold and Apache ZooKeeper")
        .runs("conformance differential")
        .options("--seeds 0..6 --steps 1000", "--seeds 0..100 --steps 1000"),
    Part::new("zoo-cfg", "Start Pinfold and Apache ZooKeeper with published zoo.cfg files")
        .runs("conformance configurations")
        .options("--quick", ""),
];

/// The simulations, which share a lightly optimised build, followed by the package tests.
///
/// `sim-activity` runs the first seeds of each scenario, so the other `sim-*` parts run only with
/// `--all` or by name. It follows `sim`, so that the build does not count towards its time limit.
/// `frameworks` and `packages` must share a lane, because they write the same wheel.
const COMPUTE_LANE: &[Part] = &[
    Part::new("sim", "Simulate random requests under faults; also selects every sim-* part")
        .runs("sim")
        .options("--quick-build --seeds 2..6", "--seeds 0..1100"),
    Part::new("sim-storage", "Simulate one server that crashes during writes and recovery")
        .runs("sim --scenario storage")
        .options("--quick-build --seeds 6..8", "--seeds 0..1000")
        .long_only(),
    Part::new("sim-recovery", "Simulate disks that are restored, wiped or rolled back")
        .runs("sim --scenario recovery")
        .options("--quick-build --seeds 2..3", "--seeds 0..1000")
        .long_only(),
    Part::new("sim-recipes", "Simulate locks, elections and task queues under faults")
        .runs("sim --scenario recipes")
        .options("--quick-build --seeds 2..4", "--seeds 0..1000")
        .long_only(),
    Part::new("sim-workers", "Simulate workers that crash, hang, fail everything or start late")
        .runs("sim --scenario workers")
        .options("--quick-build --seeds 2..8", "--seeds 0..1000")
        .long_only(),
    Part::new("sim-capacity", "Simulate queues that reach a quota or fill the servers")
        .runs("sim --scenario capacity")
        .options("--quick-build --seeds 2..5", "--seeds 0..1000")
        .long_only(),
    Part::new("sim-submits", "Simulate distant submitters whose replies are late or lost")
        .runs("sim --scenario submits")
        .options("--quick-build --seeds 2..5", "--seeds 0..1000")
        .long_only(),
    Part::new("sim-damage", "Simulate damaged, truncated and deleted files")
        .runs("sim --scenario damage")
        .options("--quick-build --seeds 2..5", "--seeds 0..1000")
        .long_only(),
    Part::new("sim-jobs", "Simulate jobs with all options, and operators who repair them")
        .runs("sim --scenario jobs")
        .options("--quick-build --seeds 3..5", "--seeds 0..1000")
        .long_only(),
    Part::new("sim-drain", "Simulate batches of assignments that are rejected or arrive in parts")
        .runs("sim --scenario drain")
        .options("--quick-build --seeds 2..5", "--seeds 0..1000")
        .long_only(),
    Part::new("sim-lifecycle", "Simulate staggered starts, lost disks and membership changes")
        .runs("sim --scenario lifecycle")
        .options("--quick-build --seeds 4..6", "--seeds 0..1000")
        .long_only(),
    Part::new("sim-failover", "Simulate disks that pause, hang, slow down or are replaced")
        .runs("sim --scenario failover")
        .options("--quick-build --seeds 0..1", "--seeds 0..1000")
        .long_only(),
    Part::new(
        "sim-activity",
        "Simulate the first seeds of each scenario, and check their activity",
    )
    .runs("part sim-activity")
    .arguments_after("--"),
    Part::new("planted-bugs", "Check that the simulation finds every planted bug")
        .runs("part planted-bugs")
        .arguments_after("--")
        .long_only(),
    Part::new("frameworks", "Test frameworks, the outbox and the oldest supported versions")
        .runs("packages --debug frameworks")
        .options("", "--long"),
    Part::new("packages", "Install and test the packages outside of the checkout")
        .runs("packages --debug"),
];

/// Returns the parts of a level in display order.
pub(super) fn of(level: &'static [Stage]) -> impl Iterator<Item = &'static Part> {
    level.iter().flat_map(|stage| stage.lanes.iter().copied().flatten().chain(stage.shared))
}

/// Returns the parts of both levels.
pub(super) fn all() -> impl Iterator<Item = &'static Part> {
    of(BASIC).chain(of(EXTENDED))
}

/// Returns the names of the parts that `names` select. `sim` selects all simulations, unless it has
/// `arguments`, which choose their own scenario.
pub(super) fn select(names: &[String], arguments: &[String]) -> Vec<String> {
    let has_all_simulations = arguments.is_empty() && names.iter().any(|name| name == "sim");
    let is_selected =
        |name: &String| names.contains(name) || (has_all_simulations && name.starts_with("sim-"));
    all().map(|part| part.name.to_owned()).filter(is_selected).collect()
}

impl Part {
    const fn new(name: &'static str, description: &'static str) -> Part {
        Part {
            name,
            description,
            command: "",
            short: "",
            long: "",
            separator: "",
            is_long_only: false,
        }
    }

    const fn runs(self, command: &'static str) -> Part {
        Part { command, ..self }
    }

    const fn options(self, short: &'static str, long: &'static str) -> Part {
        Part { short, long, ..self }
    }

    /// Sets the options that select the part's tests, with and without `--all`. The user's filter
    /// replaces them, so it also finds the tests of the other level.
    const fn level(self, options: &'static str) -> Part {
        self.options(options, options)
    }

    const fn arguments_after(self, separator: &'static str) -> Part {
        Part { separator, ..self }
    }

    const fn long_only(self) -> Part {
        Part { is_long_only: true, ..self }
    }

    /// Returns `true` if a run of the parts `names`, or of a whole level if `names` is empty,
    /// includes this part.
    pub(super) fn is_selected(&self, is_long: bool, names: &[String]) -> bool {
        match names {
            [] => is_long || !self.is_long_only,
            _ => names.iter().any(|name| name == self.name),
        }
    }

    /// Returns the arguments for `cargo x`. If `arguments` is not empty, it replaces the options.
    pub(super) fn command_line(&self, is_long: bool, arguments: &[String]) -> Vec<String> {
        let options = match arguments {
            [] if is_long => self.long,
            [] => self.short,
            _ => self.separator,
        };
        let words = self.command.split_whitespace().chain(options.split_whitespace());
        let mut words: Vec<String> = words.map(str::to_owned).collect();

        // Fixed seeds would repeat the same runs every week.
        if is_long && let Some(flag) = words.iter().position(|word| word == "--seeds") {
            words[flag + 1] = seeds_of_day(&words[flag + 1], SystemTime::now());
        }
        [&words, arguments].concat()
    }
}

/// Moves a range of the form `0..N` to the seeds of the day of `time`.
fn seeds_of_day(range: &str, time: SystemTime) -> String {
    let count = range.strip_prefix("0..").and_then(|count| count.parse::<u64>().ok());
    let day = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() / (24 * 60 * 60);
    let first = day * SEEDS_PER_DAY;
    format!("{first}..{}", first + count.expect("a long range of seeds has the form 0..N"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_part_repeats_another() {
        let mut seen = std::collections::BTreeSet::new();
        for part in super::all() {
            assert!(seen.insert(part.name.to_owned()), "two parts are named {}", part.name);
            let command = format!("cargo x {}", part.command_line(false, &[]).join(" "));
            assert!(seen.insert(command), "{} repeats another part", part.name);
        }
    }

    #[test]
    fn sim_selects_every_simulation_unless_it_has_arguments() {
        let simulations = super::all().filter(|part| part.command.contains("sim"));
        let simulations: Vec<_> = simulations.map(|part| part.name).collect();
        assert_eq!(super::select(&["sim".to_owned()], &[]), simulations);
        assert_eq!(super::select(&["sim".to_owned()], &["--debug".to_owned()]), ["sim"]);
        assert_eq!(super::select(&["sim-jobs".to_owned()], &[]), ["sim-jobs"]);
    }

    #[test]
    fn short_runs_leave_out_only_these_parts_unless_they_are_named() {
        let omitted = |is_long| {
            let parts = super::all().filter(|part| !part.is_selected(is_long, &[]));
            parts.map(|part| part.name).collect::<Vec<_>>()
        };
        let (simulations, others): (Vec<_>, Vec<_>) =
            omitted(false).into_iter().partition(|name| name.starts_with("sim-"));
        assert!(!simulations.contains(&"sim-activity"));
        assert_eq!(others, ["bench", "planted-bugs", "recipes"]);
        assert!(omitted(true).is_empty());

        let names = ["planted-bugs".to_owned()];
        let selected = super::all().filter(|part| part.is_selected(false, &names));
        assert_eq!(selected.map(|part| part.name).collect::<Vec<_>>(), names);
    }

    #[test]
    fn only_long_runs_take_their_seeds_from_the_date() {
        let third_day = std::time::UNIX_EPOCH + std::time::Duration::from_secs(200_000);
        assert_eq!(super::seeds_of_day("0..300", third_day), "20000..20300");
        for part in super::all() {
            assert!(!part.command_line(true, &[]).join(" ").contains("--seeds 0.."));
        }
        let recipes = super::all().find(|part| part.name == "sim-recipes").unwrap();
        assert!(recipes.command_line(false, &[]).join(" ").ends_with("--seeds 2..4"));
    }

    #[test]
    fn arguments_replace_the_default_options() {
        let part = |name| super::all().find(|part| part.name == name).unwrap();
        assert_eq!(part("crash").command_line(false, &[]), ["chaos", "crash", "--rounds", "5"]);
        let arguments = ["a b".to_owned()];
        assert_eq!(part("crash").command_line(true, &arguments), ["chaos", "crash", "a b"]);
        assert_eq!(part("rust").command_line(false, &arguments), ["part", "rust", "--", "a b"]);
    }
}
