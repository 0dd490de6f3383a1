"""Labels each part of a result that is not plain JSON data, unless the labels would not fit."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime, timedelta
from enum import Enum
from functools import lru_cache
from typing import Any

from .keys import find_model_key_label
from .label_text import Speller, load_labelled, written_label
from .labels import (
    STANDARD_LABELS,
    WITHOUT_PLAIN_FORM,
    IntegerKeys,
    LabelledMapping,
    ModelKeys,
    OtherKeys,
    SortedItems,
    Tag,
    Unlabelled,
    UnlabelledAdded,
    UnlabelledUntyped,
    UntypedFields,
    is_tagged,
    label_of,
    labelled_as,
)
from .standard import STANDARD_TYPES, zone_of
from .unset import dump_marked
from .values import (
    JSON_SCALARS,
    PLAIN_TYPES,
    TYPE_MARK,
    Labelled,
    MismatchError,
    image_of,
    is_model,
    is_short_of_space,
)

_MAX_DAYS = timedelta.max.days

_MODEL_KEYS, _OTHER_KEYS = written_label(ModelKeys), written_label(OtherKeys)
"""Unlike a job, the caller of ``result()`` rejects the first of these labels like the second."""


def with_labels(
    value: Any, data: Any, added_class: Callable[[type], type | None], classes: set[type]
) -> Any:
    """Returns ``data``, the JSON form of ``value``, with labels for :func:`dump_labelled`.

    ``added_class`` returns the class as which the application's serializer converts a class.
    ``classes`` receives the class of each label.
    """
    speller, has_zones = Speller(), not is_short_of_space.get()
    pydantic_depth = 0

    def visit(value: Any, data: Any, declared: object = None) -> Any:
        cls: type = type(value)
        is_tag = type(data) is Tag
        if value is data and cls in JSON_SCALARS:
            return data
        if not is_tag and cls in PLAIN_TYPES and not isinstance(data, LabelledMapping):
            is_plain = not isinstance(data, (dict, list)) or _is_stored_unchanged(value, data)
            return data if is_plain else visit_parts(value, data)
        added, stored = added_class(cls), data["value"] if is_tag else data
        is_evident = declared in (cls, cls.__name__) and not isinstance(data, (dict, list))
        if stored is None or type(stored) is bool:
            return data
        is_moment = isinstance(value, datetime) and not added and type(stored) is str
        zone = is_moment and has_zones and zone_of(value)
        if is_evident and added is None and cls is not bytes:
            return speller.add_zone(data, zone) if zone else data
        if not is_tag and is_tagged(data):
            # With a label, a mapping that has these keys would be taken for a union's object.
            return visit_parts(value, data)
        if pydantic_depth and not added and type(stored) in (IntegerKeys, OtherKeys):
            labelled = find_model_key_label(value, stored) or dict
        elif added or isinstance(stored, LabelledMapping):
            labelled = added or type(stored)
        else:
            labelled = labelled_as(cls)
            # The longest durations overflow when their seconds are rounded.
            is_doubtful = labelled is not cls or (cls is timedelta and value.days == _MAX_DAYS)
            if is_doubtful and not _is_readable(labelled, stored):
                return data
        classes.add(labelled)
        opening = speller.open(label_of(labelled))
        if zone:
            stored = speller.add_zone(stored, zone)
        elif added is None:
            stored = visit_parts(value, stored)
        return [opening, {**data, "value": stored} if is_tag else stored, speller.END]

    def visit_parts(value: Any, data: Any) -> Any:
        nonlocal pydantic_depth
        if type(data) is SortedItems:
            return list(map(visit, data.values, data))
        # Pydantic has its own rules for unions.
        if type(value) not in PLAIN_TYPES and is_model(value):
            return speller.spell(data) if isinstance(data, Labelled) else data
        if type(data) is list and isinstance(value, Iterable):
            items = list(value)
            return list(map(visit, items, data)) if len(items) == len(data) else data
        if not isinstance(data, dict) or type(data) is Tag or TYPE_MARK in data:
            return data
        if isinstance(value, (dict, Mapping)) and len(value) == len(data):
            return dict(zip(data, map(visit, value.values(), data.values()), strict=True))
        cls: type = type(value)
        types = _declared_types(cls, type(data) is not UntypedFields)
        if types is not None and data.keys() <= types.keys():
            # The keys in a Pydantic dataclass follow the rule for models.
            is_pydantic = hasattr(value, "__pydantic_fields__")
            pydantic_depth += is_pydantic
            data = {
                name: part
                if (field := getattr(value, name)) is part and type(part) in JSON_SCALARS
                else visit(field, part, types[name])
                for name, part in data.items()
            }
            pydantic_depth -= is_pydantic
        return data

    return visit(value, data)


@lru_cache(maxsize=1024)
def _declared_types(cls: type, is_typed: bool) -> dict[str, Any] | None:
    """Returns the annotation of each field that the reader knows, if ``cls`` is a dataclass."""
    if not dataclasses.is_dataclass(cls):
        return None
    return {it.name: it.type if is_typed else None for it in dataclasses.fields(cls)}


def _is_readable(cls: type, data: Any) -> bool:
    """Returns ``False`` for data that the standard type ``cls`` lacks, such as NaT in pandas."""
    try:
        STANDARD_LABELS[label_of(cls)].read(data)
    except MismatchError:
        return False
    return True


def _is_stored_unchanged(value: Any, data: Any) -> bool:
    image = image_of(value)
    return image is not None and image == image_of(data)


def dump_unlabelled(
    data: Any, classes: Iterable[type], added: Iterable[type], is_untyped: bool
) -> bytes:
    """Serializes a result without the labels of its ``classes``, and marks it as such.

    ``added`` has the classes that the application's serializer converts. ``is_untyped`` is true if
    the return annotation is not enough to rebuild the result.
    """
    if is_untyped:
        return written_label(UnlabelledUntyped) + dump_marked(data)
    rebuilt = (*WITHOUT_PLAIN_FORM, *STANDARD_TYPES, LabelledMapping, *added)
    is_needed = any(
        issubclass(cls, rebuilt) or (issubclass(cls, Enum) and not issubclass(cls, PLAIN_TYPES))
        for cls in classes
    )
    return written_label(UnlabelledAdded if is_needed else Unlabelled) + dump_marked(data)


def load_result(text: bytes) -> Any:
    """Parses a result for its own annotation. Only :class:`UnlabelledUntyped` concerns that."""
    text = text.replace(_MODEL_KEYS, _OTHER_KEYS)
    return load_labelled(
        text.removeprefix(written_label(Unlabelled)).removeprefix(written_label(UnlabelledAdded))
    )
