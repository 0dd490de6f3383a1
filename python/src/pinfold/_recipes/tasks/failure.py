"""Exceptions that task handlers can raise, and the formatting of handler failures."""

from __future__ import annotations

import traceback
from pathlib import Path

from ..._client.duration import Duration, to_milliseconds

_PACKAGE = str(Path(__file__).parents[2])


class Fatal(Exception):  # noqa: N818 - the name is an instruction to the worker
    """Raised by a handler to fail a task permanently.

    The task becomes a dead letter immediately and is not retried.
    """


class GiveBack(Exception):  # noqa: N818 - the name is an instruction to the worker
    """Raised by a handler to return its task to the queue for another worker.

    The attempt does not count towards the task's limit.
    """


class Retry(Exception):  # noqa: N818 - the name is an instruction to the worker
    """Raised by a handler to fail the attempt and set the delay before the next one.

    ``delay`` is a number of seconds or a ``timedelta``, and replaces the backoff. The attempt
    counts towards the task's limit, so the task becomes a dead letter if this was its last attempt.
    """

    def __init__(self, delay: Duration, reason: str = "") -> None:
        super().__init__(delay, reason)
        self.delay_ms = to_milliseconds("delay", delay)
        self.reason = reason

    def __str__(self) -> str:
        return self.reason or f"the handler asked for a retry after {self.delay_ms / 1000:g} s"


def ending_of(error: BaseException) -> dict[str, object]:
    """Describes the exception that a handler raised, from which the core chooses the settlement.

    The items are the fields of a child's frame, and the last arguments of ``worker_settle``.
    """
    if isinstance(error, GiveBack):
        return {"type": "give_back"}
    return {
        "type": "failed",
        "reason": failure_reason(error),
        "trace": trace(error),
        "retryable": not isinstance(error, Fatal),
        "delay_ms": error.delay_ms if isinstance(error, Retry) else None,
    }


def failure_reason(error: BaseException) -> str:
    """Formats an exception as a task's failure reason, even if ``str(error)`` raises."""
    name = type(error).__name__
    try:
        reason = f"{name}: {error}"
    except BaseException:
        reason = f"{name}: <exception str() failed>"
    return _replace_surrogates(reason)


def trace(error: BaseException) -> str:
    """Formats the traceback of ``error``, omitting the leading frames from this package."""
    frame = error.__traceback__
    while frame and frame.tb_next and frame.tb_frame.f_code.co_filename.startswith(_PACKAGE):
        frame = frame.tb_next
    return _replace_surrogates("".join(traceback.format_exception(type(error), error, frame)))


def _replace_surrogates(text: str) -> str:
    """Replaces lone surrogates, which cannot be encoded as UTF-8."""
    return text.encode(errors="replace").decode()
