//! Tests the Python package with the oldest Python and libraries.

use std::process::Command;

use anyhow::Result;

use super::Minimum;
use crate::packages::Job;
use crate::packages::frameworks;
use crate::packages::python_environment::PythonEnvironment;
use crate::step;

pub(super) const PYTHON: Minimum = Minimum::new("Python", "python=3.10");

pub(super) const LIBRARIES: &str =
    include_str!("../../../../../python/tests/oldest/requirements.txt");
/// The libraries that only the long form uses.
pub(super) const LONG_LIBRARIES: &str =
    include_str!("../../../../../python/tests/oldest/requirements-long.txt");
pub(super) const DJANGO_BACKEND: &str =
    include_str!("../../../../../python/tests/oldest/requirements-django-tasks.txt");
/// The last long-term release without the task framework.
const DJANGO_LTS: &str =
    include_str!("../../../../../python/tests/oldest/requirements-django-lts.txt");
const UNSUPPORTED: &str = include_str!("../../../../../python/tests/unsupported/requirements.txt");

/// The tests that need a later release. The manual lists each difference that a user can notice.
const NEED_LATER_RELEASES: &[&str] = &[
    // Pydantic can ignore the unknown fields of a model with `extra="forbid"` since 2.12.
    "app/test_deployment.py::test_old_caller_reads_a_result_with_a_new_field[OldStrictModel]",
    // Pydantic reads a field with only a `serialization_alias` by its name since 2.11.
    "app/test_json_form.py::test_value_keeps_its_type_as_argument_and_result[dict[str, Customer",
    // Pydantic 2.0 cannot write a UUID in an untyped field.
    "app/test_losses.py::test_uuid_in_an_untyped_field_arrives",
    // Pydantic 2.0 chooses other members of these unions.
    "app/test_model_results.py::test_item_that_a_union_converts_causes_a_warning",
    // Pydantic 2.0 reads a union of models as the first member that fits, so `submit` refuses some
    // of the generated values.
    "app/test_round_trip.py::test_arguments_and_results_arrive_unchanged",
    // The value is rejected, but the message spells its location differently.
    "app/test_round_trip.py::test_nan_in_an_untyped_field_is_rejected",
    // This SDK records the stack of the exception that is being handled, not of its argument.
    "app/test_opentelemetry.py::test_spans_are_exported_while_a_handler_ignores_its_time_limit",
    // Before gevent 25, a wait on a real thread blocks that thread's greenlets.
    "test_gevent.py::test_a_real_thread_can_wait_if_only_the_queues_are_patched",
];

/// The package's own tests that use Pydantic, OpenTelemetry, gevent or the plugin for pytest.
const INTEGRATION_TESTS: &[&str] = &[
    "tests/app/test_deployment.py",
    "tests/app/test_json_form.py",
    "tests/app/test_losses.py",
    "tests/app/test_model_results.py",
    "tests/app/test_opentelemetry.py",
    "tests/app/test_outputs.py",
    "tests/app/test_round_trip.py",
    "tests/app/test_testing.py",
    "tests/app/test_workflow_units.py",
    "tests/test_gevent.py",
];

const DJANGO_APP_TESTS: &str = "tests/frameworks/test_django_app.py";

/// The tests of a normal run. It leaves out MySQL, which takes seconds to start.
const SHORT_SELECTION: &str =
    "not mysql and (test_django_app or test_commit_gives_one_job or test_connection_of_asyncpg)";

pub(super) fn test(job: &Job) -> Result<()> {
    if step::skip_without(&["micromamba"], "the tests of Python's minimums") {
        return Ok(());
    }
    let oldest = PythonEnvironment::new(job, "oldest-python", PYTHON.package, LIBRARIES)?;

    let mut unsupported = package_tests(&oldest);
    oldest.replace_libraries(&mut unsupported, "unsupported", UNSUPPORTED)?;
    let unsupported = step::run(unsupported.arg("tests/unsupported"));

    let supported = if job.is_long { test_long(job, &oldest) } else { test_short(&oldest) };
    step::combine([unsupported, supported])
}

fn test_short(oldest: &PythonEnvironment) -> Result<()> {
    let mut frameworks = oldest.framework_tests()?;
    frameworks.args([DJANGO_APP_TESTS, "tests/frameworks/test_outbox_libraries.py"]);

    step::combine([
        step::run(package_tests(oldest).arg("tests/app/test_deployment.py")),
        step::run(frameworks.args(["-k", SHORT_SELECTION])),
    ])
}

fn test_long(job: &Job, oldest: &PythonEnvironment) -> Result<()> {
    let mut integrations = package_tests(oldest);
    oldest.replace_libraries(&mut integrations, "long", LONG_LIBRARIES)?;
    let mut mypy = oldest.module("mypy");
    oldest.replace_libraries(&mut mypy, "long", LONG_LIBRARIES)?;
    mypy.args(["--strict", "--config-file=", "--cache-dir"]).arg(job.dir("oldest-mypy")?);

    // The example for FastAPI needs Python 3.11.
    let mut frameworks = oldest.framework_tests()?;
    frameworks.args(["tests/frameworks", "--ignore", "tests/frameworks/test_fastapi.py"]);
    let mut django_lts = oldest.framework_tests()?;
    oldest.replace_libraries(&mut django_lts, "django-lts", DJANGO_LTS)?;

    // Django 6.0 needs a newer Python.
    let newest = frameworks::newest_python(job)?;
    let mut backend = newest.framework_tests()?;
    newest.replace_libraries(&mut backend, "django-backend", DJANGO_BACKEND)?;
    backend.args(["tests/frameworks/test_django.py", "tests/frameworks/test_outbox_django.py"]);

    step::combine([
        step::run(integrations.args(INTEGRATION_TESTS)),
        step::run(mypy.arg("python/tests/app/typed_usage.py")),
        step::run(&mut frameworks),
        step::run(django_lts.arg(DJANGO_APP_TESTS)),
        step::run(&mut backend),
    ])
}

/// Returns a pytest command for tests outside of `tests/frameworks`.
fn package_tests(environment: &PythonEnvironment) -> Command {
    let mut pytest = environment.pytest();
    pytest.args(NEED_LATER_RELEASES.iter().map(|test| format!("--deselect=tests/{test}")));
    pytest
}
