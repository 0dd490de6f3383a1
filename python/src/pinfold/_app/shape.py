"""Describes what a task accepts, so that workers can tell its versions apart."""

from __future__ import annotations

import inspect
import typing
from collections.abc import Callable
from enum import Enum
from typing import Any

from .json_form.serializer import Serializer


def describe_shape(function: Callable[..., Any], serializer: Serializer) -> str | None:
    """Returns a text that is the same in every process, or ``None`` if an annotation is unknown.

    The text has no address, module or default value, which can differ between equal versions.
    """
    seen: list[Any] = []
    try:
        annotations = typing.get_type_hints(function)
        parameters = [
            (name, it.kind.name, it.default is it.empty, _describe(annotations.get(name), seen))
            for name, it in inspect.signature(function).parameters.items()
        ]
    except Exception:  # Evaluating an annotation runs the application's code.
        return None
    return repr((parameters, sorted(it.__name__ for it in serializer.added_classes)))


def _describe(annotation: Any, seen: list[Any]) -> object:
    """Describes an annotation. A class or an alias that has been ``seen`` becomes its position."""
    if isinstance(annotation, str | bytes | int | None):
        return annotation
    if (origin := typing.get_origin(annotation)) is not None:
        return [_describe(it, seen) for it in (origin, *typing.get_args(annotation))]
    is_alias = type(annotation).__name__ == "TypeAliasType"
    if not is_alias and not isinstance(annotation, type):
        return getattr(annotation, "name", None) or getattr(annotation, "__name__", "")
    if annotation in seen:
        return ("seen", seen.index(annotation))
    seen.append(annotation)
    if is_alias:
        return _describe(annotation.__value__, seen)
    if issubclass(annotation, Enum):
        return list(annotation.__members__)
    fields = {name: _describe(it, seen) for name, it in _fields(annotation).items()}
    return fields or annotation.__name__


def _fields(cls: type) -> dict[str, Any]:
    """Returns the annotation of each field of a record or a model."""
    if isinstance(fields := getattr(cls, "model_fields", None), dict):
        return {name: field.annotation for name, field in fields.items()}
    return typing.get_type_hints(cls)
