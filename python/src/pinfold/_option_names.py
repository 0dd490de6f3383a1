"""The error for an option that does not exist."""

from __future__ import annotations

import difflib
import functools
import inspect
from collections.abc import Callable, Collection
from typing import Any, TypeVar, cast

_Method = TypeVar("_Method", bound=Callable[..., Any])

_SYNONYMS = {
    "autoretry_for": "retry_on",
    "countdown": "delay",
    "eta": "not_before",
    "max_retries": "max_attempts",
    "retries": "max_attempts",
    "timeout": "time_limit",
}
"""The names in other task queues, for which the nearest spelling would be the wrong option."""


def unknown_option(subject: str, name: str, valid: Collection[str]) -> TypeError:
    """Returns an error that lists the ``valid`` options, and suggests the nearest to ``name``."""
    message = f"{subject} has no option {name!r}; valid options are {', '.join(valid)}"
    # The keys of a mapping such as `task_defaults` can have any type.
    if nearest := _nearest(str(name).lower(), valid):
        message += f". Did you mean {nearest!r}?"
    return TypeError(message)


def checks_option_names(method: _Method) -> _Method:
    """Makes a method raise :func:`unknown_option` for a keyword that is not in its signature."""
    names = [name for name in inspect.signature(method).parameters if name != "self"]

    @functools.wraps(method)
    def checked(self: object, *arguments: Any, **keywords: Any) -> Any:
        for name in keywords:
            if name not in names:
                subject = type(self).__name__ if method.__name__ == "__init__" else method.__name__
                raise unknown_option(subject, name, names)
        return method(self, *arguments, **keywords)

    return cast(_Method, checked)


def _nearest(name: str, valid: Collection[str]) -> str | None:
    if _SYNONYMS.get(name) in valid:
        return _SYNONYMS[name]
    matches = difflib.get_close_matches(name, valid, n=1, cutoff=0.7)
    return matches[0] if matches else None
