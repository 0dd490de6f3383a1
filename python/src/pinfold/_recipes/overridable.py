"""A property whose name an application may also use for an attribute of its own."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any


def overridable_property(compute: Callable[[Any], object]) -> property:
    """Returns a property that calls ``compute``, unless a value has been assigned to it."""
    name = compute.__name__

    def get(instance: object) -> object:
        attributes = vars(instance)
        return attributes[name] if name in attributes else compute(instance)

    def assign(instance: object, value: object) -> None:
        vars(instance)[name] = value

    def delete(instance: object) -> None:
        vars(instance).pop(name, None)

    return property(get, assign, delete, compute.__doc__)
