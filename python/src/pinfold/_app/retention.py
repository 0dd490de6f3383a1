"""How long an application keeps its finished jobs, and how many."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import timedelta
from functools import partial

from .._client.duration import Duration, to_milliseconds
from .._native import Op, Templates
from .options import to_integer

DEFAULT_KEEP_RESULTS = timedelta(days=1)


class Retention:
    """The options of an :class:`App` that limit its finished jobs, as the core has checked them."""

    def __init__(
        self, keep_results: Duration | None, keep_failed: Duration | None, **counts: int | None
    ) -> None:
        given: dict[str, int | None] = {}
        if keep_results is None:
            given["keep_results_ms"] = None
        elif keep_results is not DEFAULT_KEEP_RESULTS:
            given["keep_results_ms"] = to_milliseconds("keep_results", keep_results)
        if keep_failed is not None:
            given["keep_failed_ms"] = to_milliseconds("keep_failed", keep_failed)
        given |= {name: to_integer(name, it) for name, it in counts.items() if it is not None}
        checked = json.loads(Templates.retention(json.dumps(given)))
        self._expected: list[int] | None = checked.pop("expected")
        self.limits: dict[str, int] = checked
        """The limits that the application's masters enforce, by their names in the core."""

    def expectation(self, root: str) -> Callable[[], Op] | None:
        """Returns the operation that warns if the workers keep jobs for less time than was set."""
        if self._expected is None:
            return None
        return partial(Op.recipe, "task_queue_expect_retention", root, *self._expected)
