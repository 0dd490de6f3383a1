"""The codec for unions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .codec import Codec
from .scalars import SCALARS
from .values import MismatchError, OmittedFieldError, WrongTypeError, to_plain


class Alternatives(Codec):
    """A union. Data is decoded as the first member that accepts it.

    If that rule would choose the wrong member for a value, the value is stored as
    ``{"$type": name of its member, "value": data}``. Members can share a name, as ``v1.Event`` and
    ``v2.Event`` do. The second one is then called ``Event#2``.
    """

    def __init__(self, members: list[Codec]) -> None:
        super().__init__(" | ".join(member.name for member in members))
        self._members = members
        self._tags: dict[Codec, str] = {}
        for member in dict.fromkeys(members):
            namesakes = sum(it.name == member.name for it in self._tags)
            self._tags[member] = f"{member.name}#{namesakes + 1}" if namesakes else member.name
        self._primitives = {it.cls for it in members} & {type(None), bool, int, float, str}

    def encode(self, value: Any) -> Any:
        if type(value) in self._primitives:
            return to_plain(value)
        members = sorted(self._members, key=lambda member: member.cls is not type(value))
        member, data = self._first(members, value, lambda member: member.encode(value))
        is_optional = len(members) == 2 and type(None) in self._primitives
        if not _is_tagged(data) and (
            (is_optional and data is not None) or self._chooses(member, data)
        ):
            return data
        return {"$type": self._tags[member], "value": data}

    def decode(self, data: Any) -> Any:
        if _is_tagged(data):
            for member, tag in self._tags.items():
                if tag == data["$type"]:
                    return member.decode(data["value"])
        return self._decode_plain(data)[1]

    def _chooses(self, member: Codec, data: Any) -> bool:
        chosen = self._decode_plain(data)[0]
        return chosen is member or (chosen.cls in self._primitives and chosen.cls is member.cls)

    def _decode_plain(self, data: Any) -> tuple[Codec, Any]:
        if type(data) in self._primitives:
            return SCALARS[type(data)], data
        members = sorted(self._members, key=lambda member: member.count_skipped(data))
        return self._first(members, data, lambda member: member.decode(data))

    def _first(
        self, members: list[Codec], value: Any, convert: Callable[[Codec], Any]
    ) -> tuple[Codec, Any]:
        """Returns the first member that ``convert`` succeeds with, and the converted value."""
        specific = []
        for member in members:
            try:
                return member, convert(member)
            except MismatchError as error:
                if error.location or not isinstance(error, WrongTypeError):
                    specific.append(error)
        # If only one member has the right shape, its error says the most.
        if len(specific) == 1 or (specific and isinstance(specific[0], OmittedFieldError)):
            raise specific[0]
        raise WrongTypeError(value, self.name)


def _is_tagged(data: Any) -> bool:
    return isinstance(data, dict) and data.keys() == {"$type", "value"}
