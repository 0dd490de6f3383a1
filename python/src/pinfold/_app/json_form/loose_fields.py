"""Walks single loose fields, such as a ``dict[str, Any]``, of a model that is converted as a whole.

One UUID in such a field needs a label, but the model's other fields still need no walk. The labels
are chosen, checked and restored by the same functions as in a walk over the whole model.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from typing import Any, NamedTuple

from .codec import Form
from .columns import Place, require
from .fidelity import align, check_complete, check_unchanged, sort_sets
from .label_text import (
    REPEATED_LABEL,
    ZONE_START,
    Speller,
    dump_labelled,
    load_labelled,
    written_label,
)
from .labels import containing_labels, label_of
from .losses import label_losses, restore_losses
from .result_labels import load_result
from .unset import dump_marked
from .values import Labelled, Role, find_end, is_short_of_space, load

_WHITESPACE = re.compile(r"[ \t]*")


class Member(NamedTuple):
    """One occurrence of a loose field in the text of a model."""

    name: str
    number: int
    """The number of earlier fields with this name."""
    start: int
    """The position after the colon."""


class LooseFields:
    """The fields of the model ``cls``, and of its parts, whose annotations contain ``Any``.

    The methods raise an exception for anything that they cannot vouch for.
    """

    def __init__(self, cls: type, root: Place, names: Collection[str], form: Form) -> None:
        self._cls, self._root, self._form = cls, root, form
        self._label, self._has_names = written_label(cls), bool(names)
        self._keys = re.compile(f'"({"|".join(map(re.escape, names))})"\t?:')

    def add_labels(
        self, text: bytes, sent: Any, received: Any, lossy: Mapping[str, set[int]]
    ) -> bytes:
        """Labels the ``lossy`` fields in the text of ``sent``, and completes its copy ``received``.

        ``lossy`` has the IDs of the models whose field of each name needs a walk.
        """
        require(self._form.role is not Role.PLAIN and not is_short_of_space.get())
        source, speller = text.decode(), Speller()
        speller.open(label_of(self._cls))
        members = self._find_members(source)
        owners, twins = self._find_owners(sent, members), self._find_owners(received, members)
        parts, has_labels = {}, False
        for member in members:
            owner = owners[member.name][member.number]
            if id(owner) in lossy.get(member.name, ()):
                twin, end = twins[member.name][member.number], _end_of(source, member)
                data = self._walk(owner, twin, member.name, load(source[member.start : end]))
                has_labels |= isinstance(data, Labelled)
                parts[member.start, end] = dump_labelled(speller.spell(data))
        _require_zones_apart(text, parts.values())
        label = self._label if has_labels and not text.startswith(self._label) else b""
        return label + _replace(source, parts)

    def _walk(self, owner: Any, twin: Any, name: str, data: Any) -> Any:
        sent = vars(owner)[name]
        check_complete(align(sent, data))
        member = label_losses(owner, twin, {name: data}, self._form)
        restore_losses(twin, member, self._form.serializer)
        # Any change raises an error in this role, and the whole walk then decides what it means.
        check_unchanged(sent, vars(twin)[name], Role.ARGUMENT, is_untyped=True)
        sort_sets(align(sent, member[name]))
        return member[name]

    def take_labels(self, text: bytes, is_result: bool) -> tuple[bytes, dict[Member, Any]]:
        """Returns ``text`` without the labels of its loose fields, and the data of those fields."""
        is_labelled = self._has_names and text.startswith(self._label)
        if not is_labelled or not _has_labels(text.removeprefix(self._label)):
            return text, {}
        source, parts = text.decode(), {}
        for member in self._find_members(source):
            part = source[member.start : (end := _end_of(source, member))].encode()
            if _has_labels(part):
                parts[member, end] = part
        if not parts:
            return text, {}
        # A label can repeat the previous one, so the parts are parsed together.
        joined = b"[" + b",".join([self._label + b"{}", *parts.values()]) + b"]"
        _, *data = load_result(joined) if is_result else load_labelled(joined)
        labelled = dict(zip(parts, data, strict=True))
        texts = {(member.start, end): dump_marked(it) for (member, end), it in labelled.items()}
        plain = _replace(source, texts)
        _require_zones_apart(plain, parts.values())
        return plain, {member: part for (member, _), part in labelled.items()}

    def restore(self, value: Any, text: bytes, labelled: Mapping[Member, Any]) -> None:
        """Completes the ``value`` that has been built from the ``text`` of :meth:`take_labels`."""
        owners = self._find_owners(value, self._find_members(text.decode()))
        for (name, number, _), data in labelled.items():
            member = containing_labels({}, {name: data})
            restore_losses(owners[name][number], member, self._form.serializer)

    def _find_members(self, source: str) -> list[Member]:
        members: list[Member] = []
        counts: Counter[str] = Counter()
        for found in self._keys.finditer(source):
            members.append(Member(found[1], counts[found[1]], found.end()))
            counts[found[1]] += 1
        return members

    def _find_owners(self, value: Any, members: list[Member]) -> dict[str, list[Any]]:
        """Returns the models that have a field of each name, in the order of the text."""
        counts = Counter(member.name for member in members)
        owners = {name: self._root.find_owners([value], name) for name in counts}
        # The counts differ if a dictionary has a key with the name of a field.
        require(all(len(owners[name]) == count for name, count in counts.items()))
        return owners


def _has_labels(text: bytes) -> bool:
    return REPEATED_LABEL in text or ZONE_START in text


def _end_of(source: str, member: Member) -> int:
    """Returns the end of a field's value, including the zone that can follow it."""
    return _skip_whitespace(source, find_end(source, _skip_whitespace(source, member.start)))


def _skip_whitespace(source: str, position: int) -> int:
    found = _WHITESPACE.match(source, position)
    return found.end() if found else position


def _replace(source: str, parts: Mapping[tuple[int, int], bytes]) -> bytes:
    """Encodes ``source`` with other text for each range. The ranges must be in order."""
    pieces, position = [], 0
    for (start, end), part in parts.items():
        require(position <= start)
        pieces += [source[position:start].encode(), part]
        position = end
    return b"".join([*pieces, source[position:].encode()])


def _require_zones_apart(text: bytes, parts: Iterable[bytes]) -> None:
    """Rejects zones both inside and outside the loose fields, because one can repeat another."""
    require(not any(ZONE_START in part for part in parts) or ZONE_START not in text)
