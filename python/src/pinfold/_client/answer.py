"""The result of an operation in a pipeline."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Generic, TypeVar

from .. import _native
from .._vocabulary import CallTimeoutError, Outcome
from .callback_thread import wait_in_callback
from .limit import LATE, seconds
from .waiting import wait_in_slices

_Value = TypeVar("_Value", covariant=True)


class Answer(Generic[_Value]):
    """The answer to an operation that is under way."""

    __slots__ = ("_call", "_convert", "_disarm", "_error", "_timeout", "_value")

    def __init__(
        self,
        call: _native.Call,
        convert: Callable[[Any], Any] | None,
        disarm: Callable[[], object] | None = None,
        timeout: float | None = None,
    ) -> None:
        self._call: _native.Call | None = call
        self._convert = convert
        # Takes back the watch of an operation that fails.
        self._disarm = disarm
        self._timeout = timeout
        self._error: Exception | None = None
        self._value: Any = None

    def done(self) -> bool:
        """Returns ``True`` if :meth:`result` would not wait."""
        call = self._call
        return call is None or call.wait(0) or self._call is None

    def result(self, timeout: float | None = None) -> _Value:
        """Waits for the operation, and returns its result or raises its error.

        Raises :class:`CallTimeoutError` after ``timeout`` seconds, or by default after those that
        the operation was given. The operation continues, and a later call waits for it again. Only
        one thread may wait at a time.
        """
        if self._call is not None:
            limit = seconds(self._timeout if timeout is None else timeout)
            if limit is not None and not _wait(self._call, limit):
                self._call.report_timeout()
                raise CallTimeoutError(LATE, outcome=Outcome.MAYBE_APPLIED.value)
            try:
                value = self._answer(self._call)
                self._value = value if self._convert is None else self._convert(value)
            except Exception as error:
                self._error = error
            self._call = None
        if self._error is not None:
            raise self._error
        result: _Value = self._value
        return result

    def _answer(self, call: _native.Call) -> Any:
        try:
            return call.answer(wait_in_callback(call.wait, None))
        except Exception:
            if self._disarm is not None:
                self._disarm()
            raise


def _wait(call: _native.Call, limit: float) -> bool:
    """Returns whether ``call`` completes within ``limit`` seconds, and leaves it pending if not."""
    return wait_in_slices(call.wait, wait_in_callback(call.wait, limit))
