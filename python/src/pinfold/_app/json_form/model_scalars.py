"""Keeps the class of a scalar, such as a ``Decimal``, in an untyped field of a model in a result.

Pydantic writes such a value as a string or a number, and reads it back as one. The writer gives it
a label, from which the reader rebuilds it after Pydantic has built the model.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from .fidelity import fields_of, has_any, is_equal, keys_of, parts_of
from .labels import containing_labels, with_label, without_label
from .serializer import Serializer
from .values import PLAIN_TYPES, Labelled, MismatchError, is_model


def label_scalars(sent: Any, received: Any, data: Any, serializer: Serializer) -> Any:
    """Returns ``data`` with a label on each part of ``sent`` that only a label can rebuild.

    ``received`` is the value that Pydantic has built from ``data``.
    """
    sent, received = _without_root(sent), _without_root(received)
    before, after, labelled = parts_of(sent), parts_of(received), {}
    for key, place in _find_places(sent, data).items():
        if key not in after:
            continue
        label = label_scalars if isinstance(data[place], dict | list) else _label_scalar
        part = label(before[key], after[key], data[place], serializer)
        if isinstance(part, Labelled):
            labelled[place] = part
    return containing_labels(data, labelled) if labelled else data


def _label_scalar(sent: Any, received: Any, data: Any, serializer: Serializer) -> Any:
    sent, received = _without_root(sent), _without_root(received)
    if isinstance(sent, PLAIN_TYPES) or type(received) is not type(data):
        return data
    # Pydantic has its own form for bytes and durations, and ignores the App's serializer.
    if serializer.find(type(sent)) is None:
        labelled = with_label(data, type(sent))
        with suppress(MismatchError):
            if is_equal(sent, serializer.decode(labelled)):
                return labelled
    return data


def restore_scalars(value: Any, data: Any, serializer: Serializer, is_untyped: bool = False) -> Any:
    """Rebuilds the labelled scalars in the untyped fields of ``value``, in place if it can."""
    if not isinstance(data, Labelled):
        return value
    if _is_root_model(value):
        root = restore_scalars(value.root, data, serializer, _is_untyped(value, "root", is_untyped))
        return _with_parts(value, {"root": root})
    if not isinstance(data, dict | list):
        is_unconverted = type(value) is type(without_label(data)) and value == data
        return serializer.decode(data) if is_untyped and is_unconverted else value
    parts, rebuilt = parts_of(value), {}
    for key, place in _find_places(value, data).items():
        if isinstance(data[place], Labelled):
            is_open = _is_untyped(value, key, is_untyped)
            rebuilt[key] = restore_scalars(parts[key], data[place], serializer, is_open)
    return _with_parts(value, rebuilt)


def _is_untyped(owner: Any, key: Any, is_owner_untyped: bool) -> bool:
    if field := fields_of(owner).get(key):
        return has_any(field.annotation)
    if dataclasses.is_dataclass(owner):
        return any(it.name == key and has_any(it.type) for it in dataclasses.fields(owner))
    # An extra field has no annotation.
    return is_owner_untyped or is_model(owner)


def _with_parts(value: Any, parts: dict[Any, Any]) -> Any:
    if type(value) is tuple:
        return tuple((parts_of(value) | parts).values())
    for key, part in parts.items():
        if isinstance(value, dict | list | deque):
            value[key] = part
        elif is_model(value):
            # An assignment could be refused or validated, and would count the field as set.
            (vars(value) if key in fields_of(value) else value.model_extra)[key] = part
        elif dataclasses.is_dataclass(value):
            object.__setattr__(value, key, part)
    return value


def _find_places(value: Any, data: Any) -> dict[Any, Any]:
    """Returns the key or index in ``data`` of each part of ``value``."""
    parts = parts_of(value)
    if isinstance(data, list):
        is_aligned = isinstance(value, list | tuple | deque) and len(parts) == len(data)
        return {index: index for index in parts} if is_aligned else {}
    if not isinstance(data, dict):
        return {}
    if isinstance(value, Mapping):
        return dict(zip(parts, data, strict=True)) if len(parts) == len(data) else {}
    fields = fields_of(value)
    places = {name: [it for it in keys_of(fields.get(name), name) if it in data] for name in parts}
    return {name: keys[0] for name, keys in places.items() if keys}


def _is_root_model(value: Any) -> bool:
    return bool(getattr(type(value), "__pydantic_root_model__", False))


def _without_root(value: Any) -> Any:
    return _without_root(value.root) if _is_root_model(value) else value
