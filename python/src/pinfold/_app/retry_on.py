"""The task option ``retry_on``, which selects the exceptions that lead to another attempt."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Collection
from typing import Any, TypeAlias

from .._dispatcher import logger
from .._recipes.tasks.failure import Fatal, Forward, GiveBack, Retry, members_of

RetryOn: TypeAlias = type[BaseException] | Collection[type[BaseException]] | Callable[[Any], object]
Predicate: TypeAlias = Callable[[BaseException], object]


def to_predicate(name: str, value: Any) -> Predicate | None:
    """Checks the value of the option. ``name`` identifies it in errors."""
    if value is None:
        return None
    if inspect.iscoroutinefunction(value):
        raise TypeError(f"{name} must be a plain def function, without async")
    if callable(value) and not isinstance(value, type):
        predicate: Predicate = value
        return predicate
    is_many = isinstance(value, Collection) and not isinstance(value, str)
    classes: tuple[Any, ...] = tuple(value) if is_many else (value,)
    for it in classes:
        if not isinstance(it, type) or not issubclass(it, BaseException):
            raise TypeError(f"{name} must be exception classes or a function, not {it!r}")
    return lambda error: isinstance(error, classes)


def find_unlisted(retry_on: Predicate | None, error: BaseException) -> BaseException | None:
    """Returns the exception that ``retry_on`` does not accept, which may be inside a group.

    A group is retried if all of its members are, or if ``retry_on`` accepts the group itself.
    """
    if retry_on is None or isinstance(error, Fatal | Forward | GiveBack | Retry):
        return None
    unlisted: BaseException | None = error
    if members := members_of(error):
        found = (find_unlisted(retry_on, member) for member in members)
        unlisted = next((it for it in found if it is not None), None)
    try:
        return None if unlisted is None or retry_on(error) else unlisted
    except BaseException:
        # The attempt must still be settled, with the handler's own exception.
        logger.exception("the retry_on function failed, so the job is not retried")
        return unlisted
