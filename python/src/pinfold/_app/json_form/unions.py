"""The codec for unions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from .codec import Codec
from .fidelity import count_changed_classes, has_same_classes
from .labels import TOO_LARGE_FOR_LABELS, Tag, has_label, is_tagged, lacks_labels, without_label
from .model_text import ModelText, UnionText, WholeText
from .scalars import SCALARS
from .values import (
    Labelled,
    LostTypeError,
    MismatchError,
    OmittedFieldError,
    Role,
    WrongTypeError,
    to_plain,
)


class Alternatives(Codec):
    """A union. Data is decoded as the first member that accepts it.

    If that rule would choose the wrong member for a value, the value is stored as
    ``{"$type": name of its member, "value": data}``. Members can share a name, as ``v1.Event`` and
    ``v2.Event`` do. The second one is then called ``Event#2``.

    A result was stored for another annotation, so its labels choose the member.
    """

    def __init__(self, members: list[Codec], role: Role) -> None:
        super().__init__(" | ".join(member.name for member in members))
        self._members, self._role = members, role
        self._tags: dict[Codec, str] = {}
        for member in dict.fromkeys(members):
            namesakes = sum(it.name == member.name for it in self._tags)
            self._tags[member] = f"{member.name}#{namesakes + 1}" if namesakes else member.name
        self._primitives = {it.cls for it in members} & {type(None), bool, int, float, str}
        self.plain_classes = frozenset(it for it in self._primitives if it and it is not float)
        counts = Counter(it.cls for it in self._tags)
        self._shared = {cls for cls, count in counts.items() if count > 1}

    def encode(self, value: Any) -> Any:
        if type(value) in self._primitives:
            return to_plain(value)
        members = sorted(self._members, key=lambda member: member.cls is not type(value))
        fitting = self._fitting(members, value, lambda member: member.encode(value))
        member, data = next(fitting)
        is_optional = len(members) == 2 and type(None) in self._primitives
        if not is_optional and (member.cls is not type(value) or member.cls in self._shared):
            member, data = _most_exact(value, [(member, data), *fitting])
        if not is_tagged(data) and (
            (is_optional and data is not None) or self._chooses(member, data)
        ):
            return data
        return Tag({"$type": self._tags[member], "value": data})

    def decode(self, data: Any) -> Any:
        if isinstance(data, Labelled) and (data.tag is not None or not is_tagged(data)):
            return self._decode_labelled(data)
        if is_tagged(data):
            for member, tag in self._tags.items():
                if tag == data["$type"]:
                    return member.decode(data["value"])
        return self._decode_plain(data)[1]

    def model_text(self, is_list: bool = False) -> WholeText | None:
        others = [it for it in self._members if it.cls is not type(None)]
        if is_list or len(others) < 2:
            return others[0].model_text() if others and not is_list else None
        texts = {it.cls: it.model_text() for it in others if it.has_fields}
        models = {cls: text for cls, text in texts.items() if isinstance(text, ModelText)}
        return UnionText(models) if len(models) == len(others) else None

    def _chooses(self, member: Codec, data: Any) -> bool:
        try:
            chosen = self._decode_plain(data)[0]
        except MismatchError:
            if self._role is not Role.RESULT:
                raise
            # The reader reports the mismatch, unless the labels resolve it.
            return False
        return chosen is member or (chosen.cls in self._primitives and chosen.cls is member.cls)

    def _decode_plain(self, data: Any) -> tuple[Codec, Any]:
        if type(data) in self._primitives:
            return SCALARS[type(data)], data
        members = sorted(self._members, key=lambda member: member.count_skipped(data))
        return next(self._fitting(members, data, lambda member: member.decode(data)))

    def _decode_labelled(self, data: Any) -> Any:
        def precedence(member: Codec) -> tuple[bool, bool, int]:
            is_primitive = member.cls in self._primitives and member.cls is plain
            return self._tags[member] != data.tag, not is_primitive, member.count_skipped(data)

        plain = type(without_label(data))
        # If the value's class has gained a field, another member must not take its place.
        own = [it for it in self._members if it.has_fields and it.cls and has_label(data, it.cls)]
        members = sorted(own or self._members, key=precedence)
        fitting = list(self._fitting(members, data, lambda member: member.decode(data)))
        values = [value for _, value in fitting]
        if lacks_labels(data) and data.tag != self._tags[fitting[0][0]]:
            # Plain values keep their type, but any other member may be what was returned.
            others = (it for member, it in fitting[1:] if member.cls not in self._primitives)
            if any(type(it) is not type(values[0]) or it != values[0] for it in others):
                raise MismatchError(f"fits several of {self.name}, and {TOO_LARGE_FOR_LABELS}")
        elif len(values) > 1:
            values.sort(key=lambda value: count_changed_classes(value, data))
        return values[0]

    def _fitting(
        self, members: list[Codec], value: Any, convert: Callable[[Codec], Any]
    ) -> Iterator[tuple[Codec, Any]]:
        """Yields each member that ``convert`` succeeds with, and the converted value.

        Raises :class:`MismatchError` if there is none.
        """
        errors: list[MismatchError] = []
        for index, member in enumerate(members):
            try:
                yield member, convert(member)
            except MismatchError as error:
                if isinstance(error, LostTypeError) and len(errors) == index:
                    # This is the value's member. A later one would accept it as plain data.
                    raise
                errors.append(error)
        if len(errors) < len(members):
            return
        specific = [it for it in errors if it.location or not isinstance(it, WrongTypeError)]
        # If only one member has the right shape, its error says the most.
        if len(specific) == 1 or (specific and isinstance(specific[0], OmittedFieldError)):
            raise specific[0]
        raise WrongTypeError(value, self.name)


def _most_exact(value: Any, fitting: list[tuple[Codec, Any]]) -> tuple[Codec, Any]:
    """Prefers a member that keeps every class. For example, ``list[float]`` also accepts ints."""
    if len(fitting) == 1:
        return fitting[0]
    for member, data in fitting:
        with suppress(MismatchError):
            if has_same_classes(value, member.decode(data)):
                return member, data
    # A member without a class, such as `Any`, converts nothing to a class that the value lacks.
    bases = (it for it in fitting if isinstance(value, it[0].cls or object))
    return next(bases, fitting[0])
