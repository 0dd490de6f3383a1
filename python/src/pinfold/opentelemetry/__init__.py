"""Traces the jobs of an application with OpenTelemetry. Needs ``pinfold[opentelemetry]``."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from weakref import WeakSet

try:
    from opentelemetry import context, propagate, trace
except ModuleNotFoundError as _error:
    raise ModuleNotFoundError(
        "pinfold.opentelemetry needs the OpenTelemetry API; run: pip install opentelemetry-api",
        name=_error.name,
    ) from _error

from .. import App, GiveBack, RunningTask, __version__

__all__ = ["instrument"]

_MAX_METADATA_BYTES = 4096
_FLUSH_MILLISECONDS = 5000
_STOP_SECONDS = 0.25
"""How long the span of a cancelled attempt stays open. Its process may be killed after 1 s."""

_POLL_SECONDS = 0.01

_instrumented: WeakSet[App] = WeakSet()


def instrument(app: App, *, tracer_provider: trace.TracerProvider | None = None) -> None:
    """Records a span for each submission and each attempt, in the trace of the submitter.

    Call it before adding other middleware, so that those run inside the span. A second call for the
    same application does nothing.

    :param tracer_provider: The provider of the tracer. The default is the global one.
    """
    if app in _instrumented:
        return
    _instrumented.add(app)
    tracer = trace.get_tracer("pinfold", __version__, tracer_provider)

    def attributes(operation: str, task: str) -> dict[str, str | int]:
        return {
            "messaging.system": "pinfold",
            "messaging.operation.name": operation,
            "messaging.operation.type": operation,
            "messaging.destination.name": task,
            "pinfold.queue": app.root,
        }

    def flush() -> None:
        # Only the provider of an SDK has this method.
        if force := getattr(tracer_provider or trace.get_tracer_provider(), "force_flush", None):
            force(_FLUSH_MILLISECONDS)

    def trace_submission(name: str, metadata: dict[str, str], submission: ExitStack) -> None:
        strings = {key: value for key, value in metadata.items() if isinstance(value, str)}
        given = trace.get_current_span(propagate.extract(strings, context.Context()))
        links = [trace.Link(it) for it in [given.get_span_context()] if it.is_valid]
        kind, known = trace.SpanKind.PRODUCER, attributes("create", name)
        span = tracer.start_span(f"create {name}", kind=kind, attributes=known, links=links)
        submission.enter_context(_ending(span))
        if not links:
            _inject(span, metadata)

    app._hooks.on_submit.append(trace_submission)

    @app.middleware
    def trace_attempt(task: RunningTask) -> Iterator[None]:
        parent = propagate.extract(task.metadata, context.Context())
        creation = trace.get_current_span(parent).get_span_context()
        span = tracer.start_span(
            f"process {task.name}",
            parent,
            trace.SpanKind.CONSUMER,
            attributes("process", task.name)
            | {"messaging.message.id": task.id, "pinfold.attempt": task.attempt},
            [trace.Link(creation)] if creation.is_valid else [],
        )
        # The first thread that takes the span ends it.
        unfinished, has_ended = [span], False

        def end(error: BaseException | None) -> None:
            nonlocal has_ended
            with suppress(IndexError):
                _end(unfinished.pop(), task._timeout or error)
                has_ended = True

        def flush_before_kill() -> None:
            deadline = time.monotonic() + _STOP_SECONDS
            while not has_ended and time.monotonic() < deadline:
                time.sleep(_POLL_SECONDS)
            end(asyncio.CancelledError(task._reason))
            flush()

        task._on_cancel.append(flush_before_kill)
        token = context.attach(trace.set_span_in_context(span, parent))
        try:
            yield
        except BaseException as error:
            end(None if isinstance(error, GiveBack) else error)
            raise
        finally:
            context.detach(token)
            end(None)

    @app.lifespan
    def flush_spans() -> Iterator[None]:
        yield
        flush()


@contextmanager
def _ending(span: trace.Span) -> Iterator[None]:
    """Ends ``span`` after the block. A block that is abandoned, as by a rollback, is no error."""
    error = None
    try:
        yield
    except (Exception, asyncio.CancelledError) as raised:
        error = raised
        raise
    finally:
        _end(span, error)


def _inject(span: trace.Span, metadata: dict[str, str]) -> None:
    """Adds the context of ``span``, except for fields that are set or would be too large."""
    fields: dict[str, str] = {}
    propagate.inject(fields, trace.set_span_in_context(span))
    # The smallest fields go first, so that large baggage cannot displace the trace's ID.
    for name, value in sorted(fields.items(), key=lambda field: len(field[1])):
        if len(json.dumps(metadata | {name: value})) <= _MAX_METADATA_BYTES:
            metadata.setdefault(name, value)


def _end(span: trace.Span, error: BaseException | None) -> None:
    if error is not None:
        kind = f"{type(error).__module__}.{type(error).__qualname__}"
        span.set_attribute("error.type", kind.removeprefix("builtins."))
        span.record_exception(error)
        span.set_status(trace.StatusCode.ERROR, str(error))
    span.end()
