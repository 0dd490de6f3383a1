"""Waits for a condition that no event reports."""

import asyncio
from collections.abc import Callable


async def eventually(condition: Callable[[], object]) -> None:
    """Returns once ``condition`` holds. The test's own time limit ends a futile wait."""
    while not condition():  # noqa: ASYNC110
        await asyncio.sleep(0.01)
