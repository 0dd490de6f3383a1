"""Waits for a condition that no event reports. The test's own time limit ends a futile wait."""

import asyncio
import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")
INTERVAL_SECONDS = 0.01


def wait_until(read: Callable[[], T]) -> T:
    """Blocks until ``read`` returns a true value, and returns that value."""
    while not (value := read()):
        time.sleep(INTERVAL_SECONDS)
    return value


async def eventually(condition: Callable[[], object]) -> None:
    """Returns once ``condition`` holds. The event loop keeps running meanwhile."""
    while not condition():  # noqa: ASYNC110
        await asyncio.sleep(INTERVAL_SECONDS)
