"""Traces the jobs of an application with OpenTelemetry. Needs ``pinfold[opentelemetry]``."""

from __future__ import annotations

import json
from collections.abc import Iterator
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

    @app.on_submit
    def trace_submission(name: str, metadata: dict[str, str]) -> None:
        kind, known = trace.SpanKind.PRODUCER, attributes("create", name)
        with tracer.start_as_current_span(f"create {name}", kind=kind, attributes=known):
            _inject(metadata)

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
        token = context.attach(trace.set_span_in_context(span, parent))
        try:
            yield
        except GiveBack:
            raise
        except BaseException as error:
            _record_failure(span, error)
            raise
        finally:
            context.detach(token)
            span.end()

    @app.lifespan
    def flush_spans() -> Iterator[None]:
        yield
        # Only the provider of an SDK has this method.
        if flush := getattr(tracer_provider or trace.get_tracer_provider(), "force_flush", None):
            flush(_FLUSH_MILLISECONDS)


def _inject(metadata: dict[str, str]) -> None:
    """Adds the current context, except for fields that would make the metadata too large."""
    fields: dict[str, str] = {}
    propagate.inject(fields)
    # The smallest fields go first, so that large baggage cannot displace the trace's ID.
    for name, value in sorted(fields.items(), key=lambda field: len(field[1])):
        if len(json.dumps(metadata | {name: value})) <= _MAX_METADATA_BYTES:
            metadata[name] = value


def _record_failure(span: trace.Span, error: BaseException) -> None:
    kind = f"{type(error).__module__}.{type(error).__qualname__}"
    span.set_attribute("error.type", kind.removeprefix("builtins."))
    span.record_exception(error)
    span.set_status(trace.StatusCode.ERROR, str(error))
