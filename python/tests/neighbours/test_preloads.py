"""Tests `pinfold work` with an agent or a loader in `NODE_OPTIONS`."""

from supervised import PATIENCE, submitter, supervise

TRACED_TASKS = """
import { existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import tracer from "dd-trace";
import { App } from "pinfold";
import { keepLastSpans } from "./last-spans.mjs";

export const app = new App("/hazards");
// On a busy machine, the agent can need more than the example's second.
app.lifespan(() => async () => {
  while (!existsSync("received")) await setTimeout(50);
});
keepLastSpans(app);
app.task("resize", () => tracer.trace("images.resize", () => "resized"));
"""

JSX_TASKS = """
import { App } from "pinfold";
import { name } from "./name.jsx";

const React = { createElement: (tag: string, _: null, text: string) => `<${tag}>${text}</${tag}>` };
new App("/hazards").task("render", () => <b>{name}</b>);
"""


def test_agent_that_prints_sends_its_last_spans(
    hosts, tmp_path, collector, copy_example, monkeypatch
):
    copy_example("observability/last-spans.mjs")
    (tmp_path / "tasks.mjs").write_text(TRACED_TASKS)
    monkeypatch.setenv("NODE_OPTIONS", "--require dd-trace/init")
    # The agent then logs to standard output.
    monkeypatch.setenv("DD_TRACE_DEBUG", "true")
    # No timer fires during the test, so only the example's lifespan can send the span.
    monkeypatch.setenv("DD_TRACE_FLUSH_INTERVAL", "3600000")
    with (
        supervise(tmp_path, hosts, "-p1", "--grace=1h", app="tasks.mjs") as worker,
        submitter(hosts) as app,
    ):
        assert app.remote("resize").submit().result(PATIENCE) == "resized"

        worker.process.terminate()
        collector.wait_for("images.resize")
        (tmp_path / "received").touch()
        assert worker.wait() == 0


def test_tsx_runs_and_reloads_jsx(hosts, tmp_path, monkeypatch):
    (tmp_path / "tasks.tsx").write_text(JSX_TASKS)
    (tmp_path / "name.jsx").write_text('export const name = "Ann";')
    monkeypatch.setenv("NODE_OPTIONS", "--import tsx")
    with (
        supervise(tmp_path, hosts, "-p1", "--reload", app="tasks.tsx") as worker,
        submitter(hosts) as app,
    ):
        assert app.remote("render").submit().result(PATIENCE) == "<b>Ann</b>"
        worker.wait_for("INFO ready")

        # A rename is a single change, so no child can import half of it.
        (tmp_path / "draft").write_text('export const name = "Bob";')
        (tmp_path / "draft").rename(tmp_path / "name.jsx")
        worker.wait_for("INFO ready", 2)
        assert app.remote("render").submit().result(PATIENCE) == "<b>Bob</b>"
