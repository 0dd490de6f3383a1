"""How long an application keeps its finished jobs, and how many."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from functools import partial

from .._client.duration import Duration, to_milliseconds
from .._native import Op

DEFAULT_KEEP_RESULTS = timedelta(days=1)

# The retention that stands for "forever". Every language represents it exactly.
_FOREVER_MS = 2**53 - 1


@dataclass(frozen=True)
class Retention:
    """The limits that an application's masters enforce. 0 means no limit."""

    keep_results_ms: int
    keep_failed_ms: int
    max_results: int

    @staticmethod
    def of(
        keep_results: Duration | None, keep_failed: Duration | None, max_results: int | None
    ) -> Retention:
        """Checks and converts the options of :class:`App`."""
        if max_results is not None:
            if not isinstance(max_results, int) or isinstance(max_results, bool):
                raise TypeError(f"max_results must be an int, not {type(max_results).__name__}")
            if not 1 <= max_results < 2**31:
                raise ValueError(
                    f"max_results is {max_results}, but must be between 1 and {2**31 - 1}, or None"
                )
        return Retention(
            _period_ms("keep_results", keep_results, "results"),
            _period_ms("keep_failed", keep_failed, "failed jobs"),
            max_results or 0,
        )

    def expectation(self, root: str, is_results_set: bool) -> Callable[[], Op] | None:
        """Returns the operation that warns if the workers keep jobs for less time than was set."""
        if not is_results_set and not self.keep_failed_ms:
            return None
        # No master keeps a job for less than 1 ms.
        periods = (self.keep_results_ms if is_results_set else 1, self.keep_failed_ms or 1)
        return partial(Op.recipe, "task_queue_expect_retention", root, *periods)


def _period_ms(name: str, period: Duration | None, records: str) -> int:
    if period is None:
        return 0
    if (milliseconds := to_milliseconds(name, period)) == 0:
        raise ValueError(f"{name} must be positive, or None to keep {records} forever")
    return milliseconds


def keep_result_ms(name: str, period: Duration) -> int:
    """Converts the task option ``keep_result``. The queue takes 0 for the application's period."""
    if period is False:
        return 1
    if period == math.inf:
        return _FOREVER_MS
    return min(max(to_milliseconds(name, period), 1), _FOREVER_MS)
