"""Writes and parses labels as whitespace in JSON text.

Programs in other languages read the same text and may reject an extra field, but every JSON parser
skips whitespace. Stored jobs and results have this format, in which a space is 0 and a tab is 1:

- A tab, a space and 24 bits of a checksum label the value after them.
- A tab and a space repeat the previous label.
- Two tabs and a space precede the place of an output in a payload.
- A space and a tab after a ``datetime`` start the name of its zone, with 7 bits for each
  character. Without bits, they repeat the previous zone.
"""

from __future__ import annotations

import itertools
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from typing import Any

from .labels import (
    LABELLED_TYPES,
    Label,
    attach_label,
    find_classes,
    label_of,
    spell_bits,
    with_zone,
    without_label,
)
from .unset import dump_marked, load_marked
from .values import JSON_SCALARS, Labelled, MismatchError, contains

REPEATED_LABEL = b"\t "
"""Repeats the previous label. Every other label also starts with these bytes."""

ZONE_START = b'" \t'
"""Ends the text of a ``datetime`` that its zone follows."""

_UNLABELLED = JSON_SCALARS | {list, dict}

_CHARACTER_BITS = 7
_MARKS = re.compile(rb"([\[,:])(?=\t)(?:\t\t )?(\t (?:[ \t]{24})?)?(?=[^\s,:\]}])")
_ZONES = re.compile(rb'" \t((?:[ \t]{7})*)(?=[,\]}])')

_TOKEN = os.urandom(8).hex()
"""Starts the strings that stand for whitespace while the text is written or parsed."""

_OPENING, _CLOSING = re.compile(rf'\["{_TOKEN}([ t]*)",'.encode()), f',"{_TOKEN}"]'.encode()
_REPEATED_OPENING = f'["{_TOKEN}t ",'.encode()
_ZONE_END = re.compile(rf'{_TOKEN}z([ t]*)"'.encode())

OUTPUT_PLACE = [f"{_TOKEN}tt ", None, _TOKEN]
"""The data that :func:`dump_labelled` writes as the ``null`` that a result will replace."""


def written_label(cls: type) -> bytes:
    """Returns the whitespace that labels an instance of ``cls``."""
    return REPEATED_LABEL + "".join(label_of(cls)).replace("t", "\t").encode()


def starts_with_label(text: bytes) -> bool:
    """Returns ``True`` if a value has a label, or is a list whose first item has one."""
    return text.startswith((REPEATED_LABEL, b"[" + REPEATED_LABEL))


@lru_cache(maxsize=1024)
def spell_zone(zone: str) -> str:
    """Returns the bits of the name of a zone, with ``t`` for each tab."""
    return "".join(spell_bits(it, _CHARACTER_BITS) for it in zone.encode("ascii", "replace"))


@lru_cache(maxsize=1024)
def read_zone(whitespace: bytes) -> str:
    """Returns the name of a zone that has been written with :func:`spell_zone`."""
    bits = whitespace.replace(b" ", b"0").replace(b"\t", b"1")
    starts = range(0, len(bits), _CHARACTER_BITS)
    return bytes(int(bits[at : at + _CHARACTER_BITS], 2) for at in starts).decode()


class Speller:
    """Turns labels into the data that :func:`dump_labelled` writes as whitespace.

    A label or a zone can refer to the previous one, so the calls must follow the order of the text.
    """

    END = _TOKEN
    """Ends the list of three items that stands for a labelled value."""

    def __init__(self) -> None:
        self._label: Label | None = None
        self._zone: str | None = None

    def open(self, label: Label) -> str:
        """Returns the first item of the list that stands for a labelled value."""
        opening = f"{_TOKEN}t {'' if label == self._label else ''.join(label)}"
        self._label = label
        return opening

    def add_zone(self, text: str, zone: str) -> str:
        """Returns the text of a ``datetime``, followed by its zone."""
        bits = "" if zone == self._zone else spell_zone(zone)
        self._zone = zone
        return f"{text}{_TOKEN}z t{bits}"

    def spell(self, data: Any) -> Any:
        """Converts data that is, or contains, :class:`Labelled` data."""
        if data is OUTPUT_PLACE:
            # The result that takes this place has labels and zones of its own.
            self._label = self._zone = None
            return data
        if not isinstance(data, Labelled):
            return self._spell_parts(data)
        opening, plain = data.label and self.open(data.label), without_label(data)
        inner = self.add_zone(plain, data.zone) if data.zone else self._spell_parts(plain)
        return [opening, inner, self.END] if opening else inner

    def _spell_parts(self, data: Any) -> Any:
        if isinstance(data, dict):
            return {
                key: part if type(part) in JSON_SCALARS else self.spell(part)
                for key, part in data.items()
            }
        return list(map(self.spell, data)) if isinstance(data, list | tuple) else data


def dump_labelled(data: Any) -> bytes:
    """Serializes data that comes from a :class:`Speller`, or that contains ``OUTPUT_PLACE``."""
    text = dump_marked(data)
    if _TOKEN.encode() not in text:
        return text
    text = _ZONE_END.sub(lambda found: b'"' + found[1].replace(b"t", b"\t"), text)
    # Most labels repeat the previous one, and need no call of Python.
    text = text.replace(_REPEATED_OPENING, REPEATED_LABEL)
    return _OPENING.sub(lambda found: found[1].replace(b"t", b"\t"), text).replace(_CLOSING, b"")


def load_labelled(text: str | bytes) -> Any:
    """Parses JSON text. Labelled values, outputs and their containers are :class:`Labelled`."""
    if contains(text, REPEATED_LABEL.decode()):
        # The program may have defined classes since the last text.
        find_classes.cache_clear()
        encoded = text.encode(errors="backslashreplace") if isinstance(text, str) else text
        # Another program may have indented its text with these characters.
        with suppress(MismatchError, ValueError):
            [data] = _attach(load_marked(_spell_out(b"[" + encoded + b"]")))
            return data
    return load_marked(text)


def _spell_out(text: bytes) -> bytes:
    """Replaces each label with a string, which becomes the item or member before its value.

    A zone becomes the end of the string that it follows.
    """
    previous, zone, numbers = b"", b"", itertools.count()

    def move_zone(found: re.Match[bytes]) -> bytes:
        nonlocal zone
        zone = read_zone(found[1]).encode() or zone
        return _TOKEN.encode() + zone + b'"' if zone else found[0]

    def replace(found: re.Match[bytes]) -> bytes:
        nonlocal previous
        delimiter, label = found.groups()
        if label:
            previous = label.removeprefix(REPEATED_LABEL).replace(b"\t", b"t") or previous
        key = f'"{_TOKEN}{next(numbers)}":' if delimiter == b":" else ""
        return delimiter + f'"{_TOKEN}{previous.decode() if label else ""}",{key}'.encode()

    return _MARKS.sub(replace, _ZONES.sub(move_zone, text) if ZONE_START in text else text)


def _attach(data: Any) -> Any:
    """Removes the strings of :func:`_spell_out`, and labels the values that follow them."""
    converted: Any
    if type(data) is list:
        parts = converted = _attach_each(iter(data))
    elif type(data) is dict:
        parts = _attach_each(iter(data.values()))
        keys = data if len(parts) == len(data) else [it for it in data if _TOKEN not in it]
        converted = dict(zip(keys, parts, strict=True))
    else:
        return with_zone(*data.split(_TOKEN)) if type(data) is str and _TOKEN in data else data
    is_plain = _UNLABELLED.issuperset(map(type, parts))
    return converted if is_plain else LABELLED_TYPES[type(data)](converted)


def _attach_each(items: Iterator[Any]) -> list[Any]:
    parts = []
    for item in items:
        if type(item) is not str:
            parts.append(item if type(item) in JSON_SCALARS else _attach(item))
        elif item.startswith(_TOKEN):
            parts.append(attach_label(_attach(next(items)), item.removeprefix(_TOKEN)))
        else:
            parts.append(_attach(item) if _TOKEN in item else item)
    return parts
