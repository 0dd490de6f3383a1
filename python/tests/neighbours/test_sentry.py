"""Tests `pinfold work` with Sentry's SDKs, which install process-wide hooks of their own."""

import os
import signal

from supervised import PATIENCE, failure, submitter, supervise, wait_for_exit

NODE_SETUP = """
import * as Sentry from "@sentry/node";
import { App } from "pinfold";

// By default, Sentry gives up on a fatal error's report after 2 s, which a busy machine can exceed.
Sentry.init({ shutdownTimeout: 60_000 });
export const app = new App("/hazards");
app.task("pid", () => process.pid);
"""

NODE_TASKS = """
process.on("SIGUSR2", () => {
  throw new Error(`the connection of ${process.pid} broke`);
});
app.task("throw", () => new Promise(() => setTimeout(() => {
  throw new Error("the timer broke");
})));
app.task("reject", async () => {
  void Promise.reject(new Error(`a promise of ${process.pid} broke`));
  await new Promise((resolve) => setTimeout(resolve));
  return process.pid;
});
"""

NODE_FAILING_IMPORT = """
await new Promise(() => setTimeout(() => {
  throw new Error(`the import of ${app.root} broke`);
}));
"""

PYTHON_TASKS = """
import asyncio, os, threading, pinfold, sentry_sdk
from error_reports import add_error_reports

app = pinfold.App("/hazards")
add_error_reports(app)

@app.lifespan
def patient_flush():
    yield
    sentry_sdk.flush(60)

def fail(place):
    raise ValueError(f"the {place} broke")

@app.task
def fail_in_thread():
    thread = threading.Thread(target=fail, args=["thread"])
    thread.start()
    thread.join()
    return os.getpid()

@app.task(max_attempts=1)
def close_loop_and_fail():
    asyncio.get_event_loop().close()
    fail("handler")

@app.task
async def pid():
    return os.getpid()
"""


def test_node_error_outside_of_any_job_is_reported_and_ends_the_child(hosts, tmp_path, collector):
    (tmp_path / "tasks.mjs").write_text(NODE_SETUP + NODE_TASKS)
    with supervise(tmp_path, hosts, "-p1", app="tasks.mjs") as worker, submitter(hosts) as app:
        broken = app.remote("pid").submit().result(PATIENCE)
        os.kill(broken, signal.SIGUSR2)

        collector.wait_for(f"the connection of {broken} broke")
        worker.wait_for(f"the connection of {broken} broke")
        wait_for_exit(broken)
        assert app.remote("pid").submit().result(PATIENCE) != broken


def test_node_errors_of_a_job_cost_at_most_that_job(hosts, tmp_path, collector):
    (tmp_path / "tasks.mjs").write_text(NODE_SETUP + NODE_TASKS)
    with supervise(tmp_path, hosts, "-p1", app="tasks.mjs"), submitter(hosts) as app:
        child = app.remote("reject", max_attempts=1).submit().result(PATIENCE)
        collector.wait_for(f"a promise of {child} broke")
        assert app.remote("pid").submit().result(PATIENCE) == child

        assert "the timer broke" in failure(app.remote("throw", max_attempts=1).submit())


def test_node_error_during_the_import_ends_the_command(hosts, tmp_path, collector):
    (tmp_path / "tasks.mjs").write_text(NODE_SETUP + NODE_FAILING_IMPORT)
    with supervise(tmp_path, hosts, "-p1", "--import-timeout=1h", app="tasks.mjs") as worker:
        assert worker.wait() == 125
    assert worker.find("the import of /hazards broke")
    collector.wait_for("the import of /hazards broke")


def test_python_errors_are_reported_from_threads_and_from_a_retiring_child(
    hosts, tmp_path, collector, copy_example
):
    copy_example("observability/error_reports.py")
    (tmp_path / "tasks.py").write_text(PYTHON_TASKS)
    with supervise(tmp_path, hosts, "-p1", "--grace=1h") as worker, submitter(hosts) as app:
        child = app.remote("fail_in_thread").submit().result(PATIENCE)
        collector.wait_for("the thread broke")
        assert app.remote("pid").submit().result(PATIENCE) == child

        assert "the handler broke" in failure(app.remote("close_loop_and_fail").submit())
        collector.wait_for("the handler broke")
        assert app.remote("pid", max_attempts=1).submit().result(PATIENCE) != child
        assert worker.stop() == 0
