"""Tests the spans of the OpenTelemetry integration. examples/observability has the full path."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import threading
from collections.abc import Iterator

import pytest
from opentelemetry import baggage, context, trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from polling import wait_until

import pinfold
from pinfold.opentelemetry import instrument


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    app = pinfold.App("/traced", hosts)
    yield app
    app.close()


@pytest.fixture
def exporter(app: pinfold.App) -> InMemorySpanExporter:
    exporter, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    # The second call must not double the spans.
    for _ in range(2):
        instrument(app, tracer_provider=provider)
    return exporter


def test_concurrent_coroutines_keep_their_own_spans(
    app: pinfold.App, exporter: InMemorySpanExporter
) -> None:
    started, all_started = [], asyncio.Event()

    @app.task
    async def meet() -> str:
        started.append(None)
        if len(started) == 3:
            all_started.set()
        await all_started.wait()
        return str(trace.get_current_span().get_span_context().trace_id)

    jobs = meet.submit_many([()] * 3)
    created = sorted(exporter.get_finished_spans(), key=lambda span: span.start_time)
    expected = [str(span.context.trace_id) for span in created]
    with app.worker():
        assert [job.result() for job in jobs] == expected
    assert (len(set(expected)), len(exporter.get_finished_spans())) == (3, 6)


def test_giving_a_job_back_is_not_an_error(
    app: pinfold.App, exporter: InMemorySpanExporter
) -> None:
    errors = [pinfold.GiveBack()]

    @app.task
    def hesitate() -> None:
        if errors:
            raise errors.pop()

    with app.worker():
        hesitate.submit().result()
    assert [span.status.is_ok for span in exporter.get_finished_spans()] == [True] * 3


@pytest.mark.usefixtures("exporter")
def test_baggage_is_carried_unless_it_is_too_large(app: pinfold.App) -> None:
    @app.task
    def read() -> tuple[object, bool]:
        return baggage.get_baggage("tenant"), "traceparent" in pinfold.current_task().metadata

    def submit(tenant: str) -> pinfold.Job[tuple[object, bool]]:
        token = context.attach(baggage.set_baggage("tenant", tenant))
        try:
            return read.submit()
        finally:
            context.detach(token)

    with app.worker():
        assert submit("acme").result() == ("acme", True)
        assert submit("x" * 4050).result() == (None, True)


def test_refused_submission_is_an_error(app: pinfold.App, exporter: InMemorySpanExporter) -> None:
    task = app.remote("mail", max_waiting=1)
    task.submit()
    with pytest.raises(pinfold.QueueFullError):
        task.submit()
    stored, refused = exporter.get_finished_spans()
    assert (stored.status.is_ok, refused.status.is_ok) == (True, False)
    assert refused.attributes["error.type"].endswith("QueueFullError")


def test_callers_own_context_is_kept(app: pinfold.App, exporter: InMemorySpanExporter) -> None:
    own = {"traceparent": f"00-{7:032x}-{9:016x}-01"}
    read = app.task(lambda: dict(pinfold.current_task().metadata), name="read")
    with app.worker():
        assert read.options(metadata=own).submit().result() == own
    spans = {span.name: span for span in exporter.get_finished_spans()}
    assert [link.context.span_id for link in spans["create read"].links] == [9]
    assert (spans["process read"].context.trace_id, spans["process read"].parent.span_id) == (7, 9)


def test_spans_are_exported_while_a_handler_ignores_its_time_limit(app: pinfold.App) -> None:
    exporter, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(BatchSpanProcessor(exporter, schedule_delay_millis=3_600_000))
    instrument(app, tracer_provider=provider)
    released = threading.Event()
    hang = app.task(lambda: released.wait(), name="hang", time_limit=0.5, max_attempts=1)
    with app.worker():
        hang.submit()
        created, processed = wait_until(exporter.get_finished_spans)
        released.set()
    provider.shutdown()
    assert (created.status.is_ok, processed.attributes["error.type"]) == (True, "TimeoutError")
    assert "released.wait()" in processed.events[0].attributes["exception.stacktrace"]
    assert len(exporter.get_finished_spans()) == 2


def test_api_is_needed_only_by_the_integration() -> None:
    code = "import sys; sys.modules['opentelemetry'] = None; import pinfold.opentelemetry"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert done.stderr.endswith("run: pip install opentelemetry-api\n")
