"""Lets a later attempt of a job find the jobs that an earlier attempt has submitted."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from .._native import CallReceipts, Op

if TYPE_CHECKING:
    from .app import App

_POLL_SECONDS = 0.002


class SubmitOnce:
    """The submissions of one attempt of a job that has the option ``submit_once``."""

    def __init__(self, app: App, job: str) -> None:
        self.app, self._receipts = app, CallReceipts(job)
        self._under_way: set[object] = set()

    @contextmanager
    def receipts(self, submit: Op) -> Iterator[list[str]]:
        """Yields the receipt of each call. If the block raises, a repeated call gets it again."""
        taken = self._receipts.take(submit)
        self._under_way.add(token := object())
        try:
            yield taken
        except BaseException:
            self._receipts.give_back(taken)
            raise
        finally:
            self._under_way.discard(token)

    def wait(self) -> None:
        """Waits for the submissions that the handler has left under way.

        The core refuses a receipt once its job has finished.
        """
        if self._under_way:
            self.app._connection.wait_for_submissions()

    async def wait_async(self) -> None:
        """Waits like :meth:`wait`, without blocking the event loop."""
        while self._under_way:  # noqa: ASYNC110 - other threads can submit too
            await asyncio.sleep(_POLL_SECONDS)
