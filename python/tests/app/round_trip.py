"""Sends values through a task's JSON form, as arguments and as results."""

import dataclasses
from typing import Any

import pydantic
from pydantic import BaseModel

from pinfold._app.json_form.serializer import Serializer
from pinfold._app.json_form.signature import Signature


def signature_for(
    annotation: Any, serializer: Serializer | None = None, is_defined: bool = True
) -> Signature:
    def echo(value: Any) -> Any: ...

    echo.__annotations__ = {"value": annotation, "return": annotation}
    return Signature("echo", echo, serializer or Serializer(), is_defined)


def deliver(signature: Signature, *args: Any, **kwargs: Any) -> Any:
    return signature.decode_call(signature.encode_call(args, kwargs))


def as_result(annotation: Any, value: Any) -> Any:
    signature = signature_for(annotation)
    return signature.decode_result(signature.encode_result(value))


def contents(value: Any) -> Any:
    """Returns what a handler can observe of a value, including which fields were set."""
    if isinstance(value, BaseModel):
        return type(value), value.model_fields_set, contents(dict(value))
    if dataclasses.is_dataclass(value):
        return type(value), contents(vars(value))
    if isinstance(value, dict):
        return {(type(key), key): contents(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return type(value), [contents(item) for item in value]
    return type(value), value


def in_model(annotation: Any, value: Any) -> tuple[Any, Any]:
    cls = pydantic.create_model("Holder", part=(annotation, ...))
    return cls, cls(part=value)


def in_dataclass(annotation: Any, value: Any, is_validated: bool) -> tuple[Any, Any]:
    cls: Any = dataclasses.make_dataclass("Holder", [("part", annotation)])
    cls = pydantic.dataclasses.dataclass(cls) if is_validated else cls
    return cls, cls(part=value)
