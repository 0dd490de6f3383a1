"""Methods whose clean-up runs even if a signal handler raises before their first line."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .._native import Guarded


def guarded(method: Callable[..., Any], on_error: Callable[[Any], object]) -> Guarded:
    """Returns a method that calls ``method``, and ``on_error`` with its object if that raises."""

    def plain(self: object, *arguments: object) -> Any:
        try:
            return method(self, *arguments)
        except BaseException:
            on_error(self)
            raise

    return Guarded(method, on_error, plain)
