"""The error for an option that does not exist."""

from __future__ import annotations

import difflib
from collections.abc import Collection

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


def _nearest(name: str, valid: Collection[str]) -> str | None:
    if _SYNONYMS.get(name) in valid:
        return _SYNONYMS[name]
    matches = difflib.get_close_matches(name, valid, n=1, cutoff=0.7)
    return matches[0] if matches else None
