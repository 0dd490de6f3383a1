"""Follows one request through both languages, with the real SDKs and a collector on loopback.

Compile the TypeScript files first. `cargo x test guides` does that in a temporary directory.
"""

import gzip
import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.trace.v1.trace_pb2 import Span, Status

import pinfold

PATIENCE = 120


@dataclass
class Telemetry:
    spans: list[Span] = field(default_factory=list)
    errors: list[dict[str, Any]] = field(default_factory=list)
    messages: list[str] = field(default_factory=list)
    logs: list[dict[str, Any]] = field(default_factory=list)


def collector(telemetry: Telemetry) -> ThreadingHTTPServer:
    """Returns a server that accepts OTLP spans and Sentry's envelopes."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = b"".join(self.chunks())
            if self.headers["Content-Encoding"] == "gzip":
                body = gzip.decompress(body)
            if self.path == "/v1/traces":
                for resource in ExportTraceServiceRequest.FromString(body).resource_spans:
                    for scope in resource.scope_spans:
                        telemetry.spans.extend(scope.spans)
            else:
                for item in map(json.loads, body.splitlines()):
                    if "exception" in item:
                        telemetry.errors.append(item)
                    elif "logentry" in item:
                        telemetry.messages.append(item["logentry"]["formatted"])
            self.send_response(200)
            self.end_headers()

        def chunks(self) -> Iterator[bytes]:
            if length := self.headers["Content-Length"]:
                yield self.rfile.read(int(length))
                return
            while size := int(self.rfile.readline(), 16):
                yield self.rfile.read(size + 2)[:size]
            self.rfile.readline()

    return ThreadingHTTPServer(("127.0.0.1", 0), Handler)


@pytest.fixture(scope="module")
def telemetry() -> Telemetry:
    """Runs the request, and returns what has arrived once the workers have exited."""
    telemetry, directory = Telemetry(), Path(__file__).parent
    with pinfold.Server() as server, collector(telemetry) as http, ExitStack() as running:
        threading.Thread(target=http.serve_forever).start()
        running.callback(http.shutdown)
        env = os.environ | {
            "PINFOLD_HOSTS": server.address,
            "PINFOLD_PYTHON": sys.executable,
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{http.server_port}",
            # No timer fires during the test, so only a worker's clean-up can export its spans.
            "OTEL_BSP_SCHEDULE_DELAY": "3600000",
            "SENTRY_DSN": f"http://key@127.0.0.1:{http.server_port}/1",
        }
        workers = []
        for tasks in ("billing.py", "receipts.mjs"):
            # Each child is recycled after one attempt.
            command = ["pinfold", "work", tasks, "--processes", "1", "--max-tasks-per-child", "1"]
            worker = subprocess.Popen(command, cwd=directory, env=env, stdout=subprocess.PIPE)
            workers.append(running.enter_context(worker))
            running.callback(worker.kill)
        request = ["node", "checkout.mjs"]
        subprocess.run(request, cwd=directory, env=env, check=True, timeout=PATIENCE)
        for worker in workers:
            worker.terminate()
            lines = worker.communicate(timeout=PATIENCE)[0].splitlines()
            telemetry.logs.extend(json.loads(line) for line in lines if line.startswith(b"{"))
    return telemetry


def test_all_spans_form_one_trace(telemetry: Telemetry) -> None:
    assert len({span.trace_id for span in telemetry.spans}) == 1
    names = {span.span_id: span.name for span in telemetry.spans}
    tree = [
        (span.name, names.get(span.parent_span_id), span.status.code == Status.STATUS_CODE_ERROR)
        for span in telemetry.spans
    ]
    assert sorted(tree) == [
        ("POST /checkout", None, False),
        ("create charge", "POST /checkout", False),
        ("create sendReceipt", "process charge", False),
        ("process charge", "create charge", False),
        ("process charge", "create charge", True),
        ("process sendReceipt", "create sendReceipt", False),
        ("process sendReceipt", "create sendReceipt", True),
    ]


@pytest.mark.parametrize(
    ("task", "error"), [("charge", "ConnectionError"), ("sendReceipt", "RangeError")]
)
def test_spans_follow_the_conventions(telemetry: Telemetry, task: str, error: str) -> None:
    [created] = [span for span in telemetry.spans if span.name == f"create {task}"]
    [failed] = [span for span in telemetry.spans if span.name.endswith(task) and span.status.code]
    assert (created.kind, failed.kind) == (Span.SPAN_KIND_PRODUCER, Span.SPAN_KIND_CONSUMER)
    assert [link.span_id for link in failed.links] == [created.span_id]
    assert [event.name for event in failed.events] == ["exception"]
    attributes = {it.key: it.value.string_value or it.value.int_value for it in failed.attributes}
    assert str(attributes.pop("messaging.message.id")).startswith("t-")
    assert attributes == {
        "messaging.system": "pinfold",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": task,
        "pinfold.queue": "/shop",
        "pinfold.attempt": 1,
        "error.type": error,
    }


def test_sentry_receives_each_failure_once(telemetry: Telemetry) -> None:
    reports = [
        (it["tags"]["task"], it["exception"]["values"][0]["type"]) for it in telemetry.errors
    ]
    assert sorted(reports) == [("charge", "ConnectionError"), ("sendReceipt", "RangeError")]


def test_log_lines_name_the_request_and_their_job(telemetry: Telemetry) -> None:
    assert [line["request"] for line in telemetry.logs] == ["r-17", "r-17"]
    assert len({line["job"] for line in telemetry.logs}) == 2


FAILING_TASKS = """
import os, time, pinfold
from error_reports import add_error_reports

app = pinfold.App("/failing")
add_error_reports(app)

@app.task
def crash():
    os._exit(3)

@app.task
def hang():
    time.sleep(1000)

@app.task
def ask_again():
    raise pinfold.Retry(0, "the webhook returned 503")
"""


def test_sentry_receives_every_kind_of_final_failure(tmp_path: Path) -> None:
    (tmp_path / "failing.py").write_text(FAILING_TASKS)
    telemetry, directory = Telemetry(), Path(__file__).parent
    with pinfold.Server() as server, collector(telemetry) as http, ExitStack() as running:
        threading.Thread(target=http.serve_forever).start()
        running.callback(http.shutdown)
        env = os.environ | {
            "PINFOLD_HOSTS": server.address,
            "PINFOLD_PYTHON": sys.executable,
            "PYTHONPATH": os.pathsep.join([str(directory), os.environ.get("PYTHONPATH", "")]),
            "SENTRY_DSN": f"http://key@127.0.0.1:{http.server_port}/1",
        }
        command = ["pinfold", "work", "failing.py", "--processes", "1"]
        worker = running.enter_context(subprocess.Popen(command, cwd=tmp_path, env=env))
        running.callback(worker.terminate)
        app = running.enter_context(closing(pinfold.App("/failing", server.address)))
        for task in (
            app.remote("crash"),
            app.remote("hang", time_limit=1),
            app.remote("ask_again"),
        ):
            with pytest.raises(pinfold.JobFailedError):
                task.options(max_attempts=1).submit().result(PATIENCE)
    reports = {it["tags"]["task"]: it["exception"]["values"][0] for it in telemetry.errors}
    assert len(telemetry.errors) == 2
    [message] = telemetry.messages
    assert "failed in crash(): the process exited" in message
    assert (reports["hang"]["type"], reports["ask_again"]["type"]) == ("TimeoutError", "Retry")
    assert reports["hang"]["stacktrace"]["frames"][-1]["function"] == "hang"
