"""The codec for Pydantic models."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from .codec import Codec, Form
from .fidelity import check_complete, check_unchanged, mark_unset, restore_unset, sort_sets
from .labels import UnlabelledUntyped, has_label
from .model_scalars import label_scalars, restore_scalars
from .model_text import ModelText, find_model_text
from .records import check_class, find_subclass
from .standard import without_standard_marks
from .unset import dump_marked, has_marks, load_marked, without_unset
from .untyped import relies_on_labels
from .values import (
    Labelled,
    MismatchError,
    Role,
    dump,
    generic_origin,
    may_have_ignored_fields,
    to_plain,
)


class Model(Codec):
    """A Pydantic model, or another type that Pydantic 2 validates."""

    has_fields = True

    def __init__(self, name: str, annotation: Any, pydantic: Any, form: Form) -> None:
        is_class = isinstance(annotation, type) and issubclass(annotation, pydantic.BaseModel)
        super().__init__(name, annotation if is_class else None)
        self._pydantic, self._form = pydantic, form
        self._adapter = pydantic.TypeAdapter(annotation)
        self._validation_error = pydantic.ValidationError
        version = tuple(map(int, pydantic.VERSION.split(".")[:2]))
        # A field can have different aliases for reading and writing, so only its name is certain
        # to work in both directions. Pydantic accepts names for aliased fields since 2.11.
        self._reading: dict[str, Any] = {"by_name": True} if version >= (2, 11) else {}
        self._writing = {"round_trip": True, "warnings": False}
        self._can_ignore_fields = form.is_tolerant and version >= (2, 12)

    def model_text(self, is_list: bool = False) -> ModelText | None:
        if self.cls is None or not self._reading:
            return None
        return find_model_text(self.cls, is_list, self._pydantic)

    def encode(self, value: Any) -> Any:
        if (whole := self.model_text()) and (text := whole.write(value)):
            return load_marked(text)
        if self.cls is not None:
            # An instance of `Page` is also a valid `Page[Item]`, if its fields are.
            check_class(value, generic_origin(self.cls), _field_names, self._form.role)
        try:
            return self._encode(value, by_alias=not self._reading)
        except MismatchError:
            # A model's own `__init__` and its "before" validators accept only the aliases.
            with suppress(MismatchError):
                return self._encode(value, by_alias=True)
            raise

    def _encode(self, value: Any, by_alias: bool) -> Any:
        data = self._serialize(value, by_alias)
        check_complete(value, data)
        mark_unset(value, data)
        # Fail in the sender, if the receiver could not rebuild the value.
        received = self.decode(data)
        if self.cls is not None and self._form.role is Role.RESULT:
            data = label_scalars(value, received, data, self._form.serializer)
            if isinstance(data, Labelled):
                relies_on_labels.set(True)
                restore_scalars(received, data, self._form.serializer)
        if self.cls is not None:
            check_unchanged(value, received, self._form.role)
        sort_sets(value, data)
        return data

    def decode(self, data: Any) -> Any:
        if self.cls and (subclass := find_subclass(data, self.cls, _field_names)):
            return Model(self.name, subclass, self._pydantic, self._form).decode(data)
        value = self._decode(data)
        # The labels in the data of another class can also be on the values of typed fields.
        is_own = self.cls and (has_label(data, self.cls) or has_label(data, UnlabelledUntyped))
        if is_own and isinstance(data, dict | list):
            restore_scalars(value, data, self._form.serializer)
        return value

    def _decode(self, data: Any) -> Any:
        if whole := self.model_text():
            # Data that contains a failure or a placeholder has no text.
            with suppress(MismatchError, TypeError, ValueError):
                if (value := whole.read(dump_marked(data))) is not None:
                    return value
        may_have_ignored_fields.set(True)
        if not has_marks(data):
            return self._validate(data, self._reading)
        # The caller may be a version of the program in which the parameter has no annotation.
        data = without_standard_marks(data)
        # Validators must not see unset fields, unless the defaults here would give other values.
        with suppress(MismatchError):
            value = self._validate(without_unset(data), self._reading)
            if any(self._is_stored_as(value, data, it) for it in (not self._reading, True)):
                return value
        value = self._validate(data, self._reading)
        restore_unset(value, data)
        return value

    def _is_stored_as(self, value: Any, data: Any, by_alias: bool) -> bool:
        written = self._serialize(value, by_alias)
        if written != data:
            sort_sets(value, written)
        return bool(written == data)

    def _serialize(self, value: Any, by_alias: bool) -> Any:
        try:
            data = self._adapter.dump_python(value, mode="json", by_alias=by_alias, **self._writing)
            return to_plain(data)
        except (AttributeError, ValueError, TypeError) as error:
            raise MismatchError(f"cannot be serialized as {self.name}: {error}") from None

    def _validate(self, data: Any, options: dict[str, Any]) -> Any:
        try:
            return self._adapter.validate_json(dump(data), **options)
        except self._validation_error as error:
            problems = error.errors()
        except (KeyError, TypeError) as error:
            # Pydantic passes these on from a validator or an `__init__` that misses a key.
            problem = f"{type(error).__name__}: {error}"
            raise MismatchError(f"is not valid for {self.name}: {problem}") from error
        has_unknown = any(it["type"] == "extra_forbidden" for it in problems)
        if has_unknown and self._can_ignore_fields and "extra" not in options:
            return self._validate(data, {**options, "extra": "ignore"})
        mismatch = MismatchError(f"is not valid for {self.name}: {problems[0]['msg']}")
        mismatch.location = "".join(f".{step}" for step in problems[0]["loc"])
        raise mismatch


def _field_names(cls: Any) -> Iterable[str]:
    names: Iterable[str] = cls.model_fields
    return names
