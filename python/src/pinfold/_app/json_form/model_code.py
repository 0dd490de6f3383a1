"""Finds the parts of a result that a model's own serializers and validators determine."""

from __future__ import annotations

from contextlib import suppress
from functools import cache, lru_cache
from importlib import import_module
from typing import Any, get_args

from .fidelity import fields_of, find_places, is_equal, is_root_model, parts_of
from .values import PLAIN_TYPES, is_model


def without_serialized_fields(record: Any, parts: dict[Any, Any]) -> dict[Any, Any]:
    """Returns the ``parts`` of a value, apart from the fields that have a serializer."""
    cls: type = type(record)
    names = _serialized_fields(cls) if fields_of(record) else ()
    if not names:
        return parts
    return {} if "*" in names else {name: parts[name] for name in parts if name not in names}


@lru_cache(maxsize=1024)
def _serialized_fields(cls: Any) -> set[str]:
    """Returns the names of the fields that have a serializer. ``*`` stands for all of them."""
    decorators = cls.__pydantic_decorators__
    if any(it.info.mode == "plain" for it in decorators.model_serializers.values()):
        return {"*"}
    fields = getattr(cls, "__pydantic_fields__", None) or cls.model_fields
    names = {name for name, it in fields.items() if _has_serializer(it.annotation, *it.metadata)}
    return names.union(*(it.info.fields for it in decorators.field_serializers.values()))


def _has_serializer(*annotations: Any) -> bool:
    pydantic = import_module("pydantic")
    kinds = pydantic.PlainSerializer, pydantic.WrapSerializer
    return any(isinstance(it, kinds) or _has_serializer(*get_args(it)) for it in annotations)


@cache
def _to_jsonable() -> Any:
    return import_module("pydantic_core").to_jsonable_python


def has_default_form(scalar: Any, data: Any) -> bool:
    """Returns ``False`` if a setting or a function has replaced Pydantic's form of a scalar."""
    # Only a setting lets Pydantic write some values, such as bytes that are not UTF-8.
    with suppress(ValueError, RuntimeError):
        return bool(_to_jsonable()(scalar, serialize_unknown=True) == data)
    return False


def is_changed_again(sent: Any, received: Any, data: Any, rewritten: Any) -> bool:
    """Returns ``True`` if a stored part of ``sent`` has another value and other JSON in its copy.

    ``data`` is the JSON of ``sent``, and ``rewritten`` that of its copy ``received``. Another value
    alone is no change, because a model that omits a field often masks other fields.
    """
    if data == rewritten:
        return False
    if is_root_model(sent) and is_root_model(received):
        return is_changed_again(sent.root, received.root, data, rewritten)
    before, after = _stored_parts(sent, data), _stored_parts(received, rewritten)
    if not before or not after:
        return not is_equal(sent, received) and not _is_conversion(sent, received)
    # A nested subclass arrives as its base, and a dictionary that was assigned gains defaults.
    if before.keys() != after.keys() and not is_model(received):
        return True
    return any(
        is_changed_again(before[place], after[place], data[place], rewritten[place])
        for place in before.keys() & after.keys()
    )


def _stored_parts(value: Any, data: Any) -> dict[Any, Any]:
    parts = parts_of(value)
    return {place: parts[key] for key, place in find_places(value, parts, data).items()}


def _is_conversion(sent: Any, received: Any) -> bool:
    """Returns ``True`` if ``sent`` is plain data that Pydantic itself converts to ``received``."""
    if type(sent) in PLAIN_TYPES and type(sent) is not type(received):
        # The class can be unknown to Pydantic, or have a validator that raises any exception.
        with suppress(Exception):
            adapter = import_module("pydantic").TypeAdapter(type(received))
            return is_equal(adapter.validate_python(sent), received)
    return False
