"""Exceptions that task handlers can raise, and the formatting of handler failures."""

from __future__ import annotations

import logging
import traceback
from asyncio import CancelledError
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from ..._client.duration import Duration, to_milliseconds
from ..._vocabulary import ClaimLostError

_PACKAGE = str(Path(__file__).parents[2])

INTERRUPTIONS = (CancelledError, ClaimLostError)
"""The exceptions with which a worker stops the handler of a task that it has lost."""

Ending = dict[str, Any]
"""How a handler has ended without a result. The core's ``HandlerEnding`` has the items."""


class Fatal(Exception):  # noqa: N818 - the name is an instruction to the worker
    """Raised by a handler to fail a task permanently.

    The task becomes a dead letter immediately and is not retried.
    """


class Declined(Fatal):
    """Raised before a handler runs, if the payload does not fit its function.

    The task is left to the other workers. If none is left, it continues with the payload
    ``fallback``, or fails if there is none.
    """

    def __init__(self, reason: str, fallback: str | None = None) -> None:
        super().__init__(reason)
        self.fallback = fallback


class GiveBack(Exception):  # noqa: N818 - the name is an instruction to the worker
    """Raised by a handler to return its task to the queue for another worker.

    The attempt does not count towards the task's limit, even if it is the only one.
    """


class Stopped(GiveBack):
    """Raised after a handler has stopped on request. A task with only one attempt then fails."""

    def __init__(self, output: str | None = None) -> None:
        super().__init__()
        self.output = output
        """The job whose output the handler has returned, if there is one."""


class Forward(Exception):  # noqa: N818 - the name is an instruction to the worker
    """Raised after a handler has returned the output of ``task``, with which its own task ends."""

    def __init__(self, task: str) -> None:
        super().__init__(task)
        self.task = task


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


def ending_of(error: BaseException, unlisted: BaseException | None = None) -> Ending:
    """Describes the exception that a handler raised, from which the core chooses the settlement.

    :param unlisted: The exception for which the task's ``retry_on`` allows no further attempt.
    """
    decisive = _decisive(error, unlisted)
    if isinstance(decisive, Forward):
        return {"type": "forward", "task": decisive.task}
    if isinstance(decisive, Stopped):
        return {"type": "give_back", "may_restart": False, "task": decisive.output}
    if isinstance(decisive, GiveBack):
        return {"type": "give_back", "may_restart": True}
    if isinstance(decisive, Declined):
        reason = failure_reason(Fatal(decisive))
        ending = {"type": "failed", "reason": reason, "trace": "", "retryable": False}
        return {**ending, "delay_ms": None, "declined": True, "fallback": decisive.fallback}
    return {
        "type": "failed",
        "reason": failure_reason(decisive),
        "trace": trace(error),
        "retryable": unlisted is None and not isinstance(decisive, Fatal),
        "delay_ms": decisive.delay_ms if isinstance(decisive, Retry) else None,
        "declined": False,
        "fallback": None,
        "error_type": type(decisive).__name__,
    }


def log_failure(
    logger: logging.Logger, error: BaseException, attempt: int, is_last: bool, job: str, where: str
) -> None:
    """Logs the exception of a handler. ``where`` ends the message.

    On the last attempt, :class:`Retry` fails the job like any other exception.
    """
    decisive = _decisive(error)
    if isinstance(decisive, Retry) and not is_last:
        logger.info("attempt %d of job %s asked for a retry %s", attempt, job, where)
    elif isinstance(decisive, Declined):
        logger.warning("job %s was declined %s: %s", job, where, decisive)
    elif not isinstance(decisive, GiveBack | Forward):
        message = "attempt %d of job %s failed %s"
        try:
            logger.error(message, attempt, job, where, exc_info=error)
        except Exception:
            # The attempt must be settled even if its traceback cannot be formatted.
            logger.error(message, attempt, job, f"{where}: {failure_reason(error)}")


def _decisive(error: BaseException, unlisted: BaseException | None = None) -> BaseException:
    """Returns the exception that decides how an attempt ends, which may be inside a group.

    ``Fatal`` comes first, then ``unlisted``, then the ``Retry`` with the longest delay.
    ``GiveBack`` counts only if the group contains nothing else.
    """
    leaves = list(_leaves(error))
    if fatal := [leaf for leaf in leaves if isinstance(leaf, Fatal)]:
        return fatal[0]
    if unlisted is not None:
        return unlisted
    if retries := [leaf for leaf in leaves if isinstance(leaf, Retry)]:
        return max(retries, key=lambda retry: retry.delay_ms)
    return leaves[0] if all(isinstance(leaf, GiveBack) for leaf in leaves) else error


def _leaves(error: BaseException) -> Iterator[BaseException]:
    if members := members_of(error):
        for member in members:
            yield from _leaves(member)
    else:
        yield error


def members_of(error: BaseException) -> Sequence[BaseException]:
    """Returns the exceptions in a group. Any other exception has none."""
    # Python 3.10 has no such class, but the backport that AnyIO uses has the same name.
    is_group = any(kind.__name__ == "BaseExceptionGroup" for kind in type(error).__mro__)
    return error.exceptions if is_group else ()  # type: ignore[attr-defined]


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
    try:
        return _replace_surrogates("".join(traceback.format_exception(type(error), error, frame)))
    except Exception as cause:
        # Reading the source lines runs each module's loader, and can warn from Python 3.15.
        return f"<cannot format the traceback: {failure_reason(cause)}>\n{failure_reason(error)}\n"


def _replace_surrogates(text: str) -> str:
    """Replaces lone surrogates, which cannot be encoded as UTF-8."""
    return text.encode(errors="replace").decode()
