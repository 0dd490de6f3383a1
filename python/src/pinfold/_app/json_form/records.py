"""Codecs for types with named fields: ``TypedDict`` and dataclasses."""

from __future__ import annotations

import dataclasses
import inspect
from collections.abc import Callable, Iterable
from copy import deepcopy
from functools import cached_property
from typing import Any, NamedTuple

from .codec import Codec, Form
from .fidelity import check_unchanged, report_subclass
from .labels import find_classes, has_label
from .unset import UnsetKey
from .values import Labelled, MismatchError, Role, WrongTypeError, at, may_have_ignored_fields


class Field(NamedTuple):
    """A field of a dataclass or a ``TypedDict``."""

    codec: Codec
    is_required: bool


_Member = tuple[str, Codec, frozenset[type]]
"""The name of a field, its codec, and the classes that need no conversion."""


class Record(Codec):
    """A ``TypedDict``, stored as an object."""

    def __init__(
        self, name: str, cls: type, fields: Callable[[], dict[str, Field]], form: Form
    ) -> None:
        super().__init__(name, cls)
        self._find_fields, self._is_tolerant, self._role = fields, form.is_tolerant, form.role

    @cached_property
    def _fields(self) -> dict[str, Field]:
        # Fields are resolved on first use, so that a type can refer to itself.
        return self._find_fields()

    @cached_property
    def _members(self) -> dict[str, _Member]:
        return {name: (name, it.codec, it.codec.plain_classes) for name, it in self._fields.items()}

    def encode(self, value: Any) -> Any:
        return {
            name: item if type(item := value[name]) in plain else at(".{}", name, it.encode, item)
            for name, it, plain in self._match(value)
        }

    def decode(self, data: Any) -> Any:
        return {
            name: item if type(item := data[name]) in plain else at(".{}", name, it.decode, item)
            for name, it, plain in self._match(data)
        }

    def count_skipped(self, data: Any) -> int:
        is_skipping = self._is_tolerant and isinstance(data, dict)
        return len(data.keys() - self._fields.keys()) if is_skipping else 0

    def _match(self, entries: Any) -> Iterable[_Member]:
        """Checks the keys of ``entries``, and returns each key with its codec."""
        if not isinstance(entries, dict):
            raise WrongTypeError(entries, self.name)
        if entries.keys() == self._members.keys():
            return map(self._members.__getitem__, entries)
        if self._is_tolerant:
            may_have_ignored_fields.set(True)
        names = [str(name) if type(name) is UnsetKey else name for name in entries]
        for name in names:
            if name not in self._fields and not self._is_tolerant:
                raise MismatchError(f"has the field {name!r}, which {self.name} does not define")
        for name, field in self._fields.items():
            if field.is_required and name not in entries:
                raise MismatchError(f"lacks the field {name!r} of {self.name}")
        return [self._members[name] for name in names if name in self._fields]


FieldNames = Callable[[Any], Iterable[str]]
"""Returns the names of the fields of a class."""


def check_class(value: object, cls: type, field_names: FieldNames, role: Role) -> None:
    """Rejects a value of another class, or of a subclass that would lose fields or its class."""
    actual = type(value)
    if not isinstance(value, cls):
        raise WrongTypeError(value, cls.__name__)
    if actual is cls:
        return
    if set(field_names(actual)) - set(field_names(cls)):
        raise MismatchError(
            f"is {actual.__name__}, which has more fields than its annotation {cls.__name__}; "
            f"use the annotation {cls.__name__} | {actual.__name__}"
        )
    if role is not Role.RESULT:
        report_subclass(value, cls, role)


def find_subclass(data: Any, cls: type, field_names: FieldNames) -> type | None:
    """Returns the subclass of ``cls`` that a task has returned, if it has the same fields."""
    if not isinstance(data, Labelled) or data.label is None or has_label(data, cls):
        return None
    found = find_classes(cls, data.label)
    is_alike = len(found) == 1 and set(field_names(found[0])) == set(field_names(cls))
    return found[0] if is_alike else None


def _field_names(cls: Any) -> Iterable[str]:
    return (field.name for field in dataclasses.fields(cls))


class Dataclass(Record):
    """A dataclass, stored as an object."""

    cls: type
    has_fields = True

    @cached_property
    def _runs_own_code(self) -> bool:
        """Whether constructing an instance can change its fields, or needs more than those."""
        code = getattr(inspect.getattr_static(self.cls, "__init__"), "__code__", None)
        return code is None or code.co_filename != "<string>" or hasattr(self.cls, "__post_init__")

    @cached_property
    def _computed(self) -> list[str]:
        """The fields that the constructor does not accept."""
        return [it.name for it in dataclasses.fields(self.cls) if not it.init]

    @cached_property
    def _aliases(self) -> dict[str, str]:
        """The keyword that the constructor of a Pydantic dataclass expects for each field."""
        aliases = {}
        for name, field in getattr(self.cls, "__pydantic_fields__", {}).items():
            choices = getattr(field.validation_alias, "choices", [field.validation_alias])
            aliases[name] = next((it for it in choices if isinstance(it, str)), name)
        return aliases

    def encode(self, value: Any) -> Any:
        check_class(value, self.cls, _field_names, self._role)
        values = {name: getattr(value, name) for name in self._fields}
        data = super().encode(values)
        if self._runs_own_code:
            try:
                check_unchanged(value, self.decode(data), None)
            except MismatchError:
                if self._role is not Role.RESULT:
                    raise
                # `data` lacks the labels, from which a reader rebuilds the original values.
                check_unchanged(value, self._build(self.cls, deepcopy(values)), None)
        return data

    def decode(self, data: Any) -> Any:
        if type(data) is self.cls:
            # `load_call` has already rebuilt a failure.
            return data
        cls = find_subclass(data, self.cls, _field_names) or self.cls
        return self._build(cls, super().decode(data))

    def _build(self, cls: type, values: dict[str, Any]) -> Any:
        names = self._computed
        computed = {name: values.pop(name) for name in names if name in values} if names else {}
        if self._aliases:
            values = {self._aliases.get(name, name): values[name] for name in values}
        if self._runs_own_code or cls is not self.cls:
            may_have_ignored_fields.set(True)
        try:
            instance = cls(**values)
        except Exception as error:
            raise MismatchError(f"is not a valid {self.name}: {error}") from error
        for name, value in computed.items():
            object.__setattr__(instance, name, value)
        return instance
