"""The hold under which an election or a partitioner runs the application's work."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

from .._dispatcher import logger
from .._vocabulary import (
    CallTimeoutError,
    ClaimLostError,
    ConnectionLossError,
    RecipeEvent,
    SessionExpiredError,
)
from ..errors import Error
from .held import Hold

_ABORTED_IO = (BrokenPipeError, ConnectionAbortedError, ConnectionResetError)


class WorkHold(Hold):
    """A hold that absorbs the errors of its work that a loss or an outage explains."""

    _ends_quietly = True
    _has_lapsed = False
    _expects_stop = False
    """Whether the next event reports a stop, after which no rival is elected until we resign."""

    @property
    def _was_cut_short(self) -> bool:
        """Whether the term has ended without the application resigning it."""
        return self._has_lapsed or self.reason is not None or not (self._released or self.held)

    @contextmanager
    def _working(self) -> Iterator[None]:
        """Wraps the work of ``run``. Unlike ``with term``, it leaves resigning to the candidate."""
        self._alarm.enter()
        try:
            yield
        except Exception as error:
            if not self._end_by(error):
                raise
        finally:
            self._alarm.exit()

    def _let_go(self) -> None:
        # The clock can show a loss before its event arrives, which a release then suppresses.
        self._has_lapsed = self._was_cut_short
        super()._let_go()

    def _on_event(self, event: RecipeEvent) -> None:
        if self._expects_stop:
            self._expects_stop = False
            self._lose(event.reason)
        else:
            super()._on_event(event)

    def _supersede(self, reason: str) -> None:
        """Notifies the work of a term that is still held, before the Rust core resigns it."""
        if self._is_open:
            self._client._call_now(lambda: self._lose(reason))
            self._released = True

    def _absorb(self, error: BaseException | None) -> bool:
        was_held = self.held
        is_ended = self._end_by(error)
        if is_ended and was_held:
            # Resign in the background, because no server may be reachable.
            self._abandon()
        return is_ended

    def _end_by(self, error: BaseException | None) -> bool:
        """Notifies the work and returns ``True`` if ``error`` only ends this term."""
        if not self._is_ended_by(error):
            return False
        logger.info("the term at %s has ended with an error: %s", self.path, error)
        if self.held:
            self._supersede(str(error))
        else:
            self._client._call_now(lambda: self._lose(str(error)))
        return True

    def _is_ended_by(self, error: BaseException | None, seen: tuple[int, ...] = ()) -> bool:
        """Returns ``True`` if a lost term or connection explains ``error``, or its whole group."""
        if not isinstance(error, Exception) or id(error) in seen:
            return False
        if isinstance(error, Error):
            if self._released and not self._was_cut_short:
                # The work has resigned its own term, which explains no other error.
                return isinstance(error, (ClaimLostError, ConnectionLossError, SessionExpiredError))
            native = self._client._native
            return not native.is_open() or native.ends_term(self._recipe, error.code, error.path)
        if self._explains(error):
            return True
        # Python 3.10 has exception groups only as a backport.
        group = getattr(error, "exceptions", None)
        causes = group if group and isinstance(group, tuple) else (error.__cause__,)
        return all(self._is_ended_by(cause, (*seen, id(error))) for cause in causes)

    def _explains(self, error: Exception) -> bool:
        """Returns ``True`` for I/O that a loss has aborted, and for a timeout in an outage."""
        is_timeout = isinstance(error, (TimeoutError, asyncio.TimeoutError))
        if is_timeout and self.held:
            # This is how `asyncio.wait_for` reports a request that has timed out.
            return bool(self._client._native.ends_term(self._recipe, CallTimeoutError.code, None))
        return (is_timeout or isinstance(error, _ABORTED_IO)) and self._is_lost()

    def _is_lost(self) -> bool:
        """Returns ``True`` after a real loss, as opposed to a stop or a resignation."""
        return self._was_cut_short and self._client._native.is_lost(self._recipe)
