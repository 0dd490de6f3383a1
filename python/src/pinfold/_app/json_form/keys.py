"""Rebuilds keys that are not strings from their text and the label of their mapping."""

from __future__ import annotations

from collections.abc import Callable, Collection
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum
from functools import lru_cache, partial
from itertools import islice
from typing import Any, NamedTuple
from uuid import UUID

from .labels import (
    DateKeys,
    DatetimeKeys,
    DecimalKeys,
    IntegerKeys,
    LabelledMapping,
    LostKeys,
    MixedKeys,
    ModelKeys,
    NoneKeys,
    OtherKeys,
    TimeKeys,
    UuidKeys,
    check_labels_kept,
    label_of,
    labelled_as,
)
from .standard import STANDARD_TYPES, Standard, has_varying_offset, real_class
from .values import PLAIN_TYPES, Labelled, LostTypeError, MismatchError, load

UNKNOWN_KEYS = "had keys that are not strings; name their type, as in dict[tuple[int, int], str]"

KeyReader = Callable[[str], Any]
"""Returns the key that a text spells, which can be that text."""


def _read_none(text: str) -> str | None:
    # Pydantic spells None as Python does.
    return None if text in ("null", "None") else text


def _read_literal(text: str) -> Any:
    try:
        value = load(text)
    except MismatchError:
        return _read_none(text)
    return text if isinstance(value, (str, list, dict)) else value


def _read_standard(standard: Standard, text: str) -> Any:
    try:
        return standard.read(text)
    except MismatchError:
        return _read_none(text)


class _KeyKind(NamedTuple):
    label: type[LabelledMapping]
    classes: tuple[type, ...]
    """The classes of the keys, apart from strings and ``None``."""
    read: KeyReader


def _standard_kind(label: type[LabelledMapping], cls: type) -> _KeyKind:
    cls = real_class(cls)
    return _KeyKind(label, (cls,), partial(_read_standard, STANDARD_TYPES[cls]))


_LITERAL_KINDS = (
    _KeyKind(IntegerKeys, (int, float), _read_literal),
    _KeyKind(MixedKeys, (int, float), _read_literal),
    _KeyKind(NoneKeys, (), _read_none),
)
_KINDS = (
    *_LITERAL_KINDS,
    _standard_kind(DatetimeKeys, datetime),
    _standard_kind(DateKeys, date),
    _standard_kind(TimeKeys, time),
    _standard_kind(UuidKeys, UUID),
    _standard_kind(DecimalKeys, Decimal),
)
_READERS = {label_of(kind.label).name: kind.read for kind in _KINDS}
_LITERAL_READERS = {label_of(kind.label).name: kind.read for kind in _LITERAL_KINDS}
_UNREADABLE = (label_of(OtherKeys), label_of(LostKeys))

LITERAL_KEYS = frozenset(kind.label for kind in _LITERAL_KINDS)
"""The labels of keys that are scalars of JSON."""


def find_key_label(keys: Collection[Any], texts: Collection[str]) -> type[LabelledMapping] | None:
    """Returns the label of a mapping whose keys are stored as ``texts``, unless all are strings."""
    for key in keys:
        if not isinstance(key, str):
            break
    else:
        return None
    classes = frozenset(map(type, keys))
    if classes == {int}:
        return IntegerKeys
    # The instances of one class have one form, so the first of them stands for the others.
    cls: type = type(key)
    is_uniform = len(classes) == 1 and labelled_as(cls) is cls
    for kind in _find_kinds(classes):
        if kind.label is DatetimeKeys and _need_zones(keys):
            break
        rebuilt = map(kind.read, islice(texts, 1 if is_uniform else None))
        if all(map(_is_same_key, keys, rebuilt)):
            return kind.label
    return OtherKeys


def find_model_key_label(
    keys: Collection[Any], texts: Collection[str]
) -> type[LabelledMapping] | None:
    """Like :func:`find_key_label`, inside a model, where keys such as URLs stay text."""
    label = find_key_label(keys, texts)
    if label is IntegerKeys and not all(isinstance(key, int | float) for key in keys):
        return MixedKeys
    if label is not OtherKeys:
        return label
    classes = frozenset(map(type, keys))
    is_ambiguous = str in classes and bool(_find_kinds(classes))
    return ModelKeys if is_ambiguous or any(map(_needs_annotation, classes)) else None


def _needs_annotation(cls: type) -> bool:
    return issubclass(cls, tuple) or (issubclass(cls, Enum) and not issubclass(cls, PLAIN_TYPES))


@lru_cache(maxsize=1024)
def _find_kinds(classes: frozenset[type]) -> list[_KeyKind]:
    others = [cls for cls in classes if not issubclass(cls, (str, type(None)))]
    return [kind for kind in _KINDS if all(issubclass(cls, kind.classes) for cls in others)]


def _need_zones(keys: Collection[Any]) -> bool:
    return any(it.fold or has_varying_offset(it) for it in keys if isinstance(it, datetime))


def _is_same_key(key: Any, rebuilt: Any) -> bool:
    return isinstance(key, type(rebuilt)) and bool(key == rebuilt)


def find_key_reader(data: Any) -> KeyReader | None:
    """Returns what rebuilds keys without an annotation, or ``None`` if they were strings.

    Raises :class:`MismatchError` if nothing can.
    """
    if not isinstance(data, Labelled) or data.label is None:
        return None
    check_labels_kept(data)
    if data.label in _UNREADABLE:
        raise LostTypeError(UNKNOWN_KEYS)
    return _READERS.get(data.label.name)


def find_literal_reader(data: Any) -> KeyReader | None:
    """Returns what rebuilds the keys of ``data``, if they were scalars of JSON."""
    label = data.label if isinstance(data, Labelled) else None
    return None if label is None else _LITERAL_READERS.get(label.name)
