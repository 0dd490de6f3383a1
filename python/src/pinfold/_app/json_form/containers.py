"""Codecs for lists, sets, tuples and mappings."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any

from .codec import Codec, Form
from .fidelity import is_equal
from .labels import UNKNOWN_KEYS, LostKeys, SortedItems, has_integer_keys, has_label, with_key_label
from .scalars import Scalar, StandardScalar
from .unions import Alternatives
from .unset import has_marks
from .untyped import Untyped
from .values import (
    LostTypeError,
    MismatchError,
    Role,
    WrongTypeError,
    at,
    check_keys,
    convert_items,
    load,
    to_key,
)

if TYPE_CHECKING:
    from .model_text import WholeText


class Items(Codec):
    """A collection of items that have one type, stored as an array."""

    def __init__(
        self, name: str, cls: type, accepted: tuple[type, ...], item: Codec, role: Role
    ) -> None:
        super().__init__(name, cls)
        self._build, self._accepted, self._item = cls, accepted, item
        self._checks_hashes = role is Role.ARGUMENT and cls in (set, frozenset)

    def encode(self, value: Any) -> Any:
        if isinstance(value, (str, bytes)) or not isinstance(value, self._accepted):
            raise WrongTypeError(value, self.name)
        items: Any = value
        data = convert_items(items, self._item.encode, self._item.plain_classes)
        if self._checks_hashes and any(isinstance(item, list | dict) for item in data):
            # A tuple without an annotation arrives as a list, which no set can hold.
            self.decode(data)
        return SortedItems(data, value) if isinstance(value, set | frozenset) else data

    def decode(self, data: Any) -> Any:
        if not isinstance(data, list):
            raise WrongTypeError(data, self.name)
        items = convert_items(data, self._item.decode, self._item.plain_classes)
        try:
            return self._build(items)
        except TypeError:
            if has_label(data, set) or has_label(data, frozenset):
                raise LostTypeError("had items that only an annotation can rebuild") from None
            raise WrongTypeError(data, f"{self.name} with hashable items") from None

    def model_text(self, is_list: bool = False) -> WholeText | None:
        return self._item.model_text(is_list=True) if self.cls is list and not is_list else None


class Row(Codec):
    """A tuple of fixed length, stored as an array."""

    def __init__(self, name: str, cls: type, items: Callable[[], list[Codec]]) -> None:
        super().__init__(name, cls)
        self._find_items = items

    @cached_property
    def _items(self) -> list[Codec]:
        return self._find_items()

    def encode(self, value: Any) -> Any:
        return self._convert(value, [item.encode for item in self._items])

    def decode(self, data: Any) -> Any:
        return tuple(self._convert(data, [item.decode for item in self._items]))

    def _convert(self, row: Any, converters: list[Callable[[Any], Any]]) -> list[Any]:
        if not isinstance(row, (list, tuple)) or len(row) != len(converters):
            raise WrongTypeError(row, self.name)
        return [at("[{}]", index, convert, row[index]) for index, convert in enumerate(converters)]


class NamedRow(Row):
    """A named tuple. Another version of its class can have more or fewer fields at the end."""

    has_fields = True

    def __init__(self, name: str, cls: Any, items: Callable[[], list[Codec]], form: Form) -> None:
        super().__init__(name, cls, items)
        self._build, self._is_tolerant = cls._make, form.is_tolerant
        self._names, self._defaults = cls._fields, getattr(cls, "_field_defaults", {})

    def decode(self, data: Any) -> Any:
        if not isinstance(data, list) or {*self._names[len(data) :]} - self._defaults.keys():
            raise WrongTypeError(data, self.name)
        known = data[: len(self._names)] if self._is_tolerant else data
        values = self._convert(known, [item.decode for item in self._items[: len(known)]])
        return self._build(values + [self._defaults[name] for name in self._names[len(known) :]])

    def count_skipped(self, data: Any) -> int:
        return abs(len(data) - len(self._names)) if isinstance(data, list) else 0


class Dictionary(Codec):
    """A mapping, stored as an object. A key that is not a string is stored as JSON text."""

    def __init__(self, name: str, cls: type, key: Codec, item: Codec, role: Role) -> None:
        super().__init__(name, cls)
        self._build, self._key, self._item = cls, key, item
        self._is_result = role is Role.RESULT
        self._plain_key = str if str in key.plain_classes else None
        self._is_open = self._plain_key is str and isinstance(item, Untyped)
        self._may_change_keys = not isinstance(key, Scalar | StandardScalar | Untyped)
        self._refuses_changed_keys = isinstance(key, Alternatives) or (
            self._may_change_keys and role is Role.ARGUMENT
        )

    def encode(self, value: Any) -> Any:
        if not isinstance(value, Mapping):
            raise WrongTypeError(value, self.name)
        encode, plain = self._item.encode, self._item.plain_classes
        entries = {
            key if type(key) is self._plain_key else at(" key", key, self._encode_key, key): (
                item if type(item) in plain else at("[{!r}]", key, encode, item)
            )
            for key, item in value.items()
        }
        check_keys(entries, value)
        if isinstance(self._key, Untyped):
            return self._key.finish_keys(entries, value)
        if not self._is_result:
            return entries
        if self._may_change_keys and not all(map(self._keeps_key, value, entries)):
            return LostKeys(entries)
        return with_key_label(entries, value)

    def decode(self, data: Any) -> Any:
        if not isinstance(data, dict):
            raise WrongTypeError(data, self.name)
        if self._is_open and type(data) is dict and not has_marks(data):
            return self._build(data)
        # The values come first, so that a union tries its next member if they do not fit.
        decode, plain = self._item.decode, self._item.plain_classes
        items = {
            key: item if type(item) in plain else at("[{!r}]", key, decode, item)
            for key, item in zip(map(str, data), data.values(), strict=True)
        }
        if self._may_change_keys and has_label(data, LostKeys):
            raise LostTypeError(UNKNOWN_KEYS)
        has_integers = isinstance(self._key, Untyped) and has_integer_keys(data)
        if self._plain_key and not has_integers:
            return self._build(items)
        decode_key = load if has_integers else self._decode_key
        try:
            return self._build({at(" key", key, decode_key, key): items[key] for key in items})
        except TypeError:
            raise WrongTypeError(data, f"{self.name} with hashable keys") from None

    def _encode_key(self, key: Any) -> str:
        text = to_key(self._key.encode(key))
        if self._refuses_changed_keys and not self._keeps_key(key, text):
            raise MismatchError(f"{key!r} is ambiguous, because the keys of JSON are strings")
        return text

    def _keeps_key(self, key: Any, text: str) -> bool:
        try:
            return is_equal(key, self._decode_key(text))
        except MismatchError:
            return False

    def _decode_key(self, text: str) -> Any:
        try:
            return self._key.decode(text)
        except MismatchError as error:
            try:
                return self._key.decode(load(text))
            except MismatchError:
                raise error from None
