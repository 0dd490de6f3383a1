"""Converts the calls and results of one function to and from the JSON form of a task."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Mapping
from functools import cached_property
from inspect import Parameter
from types import FrameType
from typing import TYPE_CHECKING, Any, NamedTuple

from ..._recipes.tasks.failure import Fatal
from .reflection import read_signature
from .values import MismatchError, at, checked, dump, load

if TYPE_CHECKING:
    from .codec import Codec

MAX_PAYLOAD_BYTES = 1_000_000
"""The size limit of the queue for a payload or a result."""


class Arguments(NamedTuple):
    """The arguments of one call."""

    args: tuple[Any, ...]
    kwargs: dict[str, Any]


class Signature:
    """The parameters and the return type of a task.

    Annotations are resolved on first use, so they can refer to classes that are defined later.
    """

    def __init__(self, task: str, function: Callable[..., Any]) -> None:
        self._task, self._function = task, function
        original = inspect.unwrap(getattr(function, "func", function))
        self._names = getattr(original, "__globals__", {}), _enclosing_names(original)

    def _codec(self, annotation: Any) -> Codec:
        # The codecs are imported on first use, which keeps `import pinfold` fast.
        from .annotations import Scope

        return Scope(*self._names).codec(annotation)

    @cached_property
    def _signature(self) -> inspect.Signature:
        return read_signature(self._function)

    @cached_property
    def _parameters(self) -> dict[str, Codec]:
        parameters = self._signature.parameters.items()
        return {name: self._codec(it.annotation) for name, it in parameters}

    @cached_property
    def _positional(self) -> list[str] | None:
        """The names of the parameters, if each of them takes one positional argument."""
        parameters = self._signature.parameters
        kinds = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
        return list(parameters) if all(it.kind in kinds for it in parameters.values()) else None

    @cached_property
    def _result(self) -> Codec:
        return self._codec(self._signature.return_annotation)

    def bind(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> inspect.BoundArguments:
        """Binds arguments to the parameters. Raises :class:`TypeError` if they do not fit."""
        try:
            return self._signature.bind(*args, **kwargs)
        except TypeError as error:
            raise TypeError(f"task {self._task}({self._parameter_list()}): {error}") from None

    def encode_call(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> bytes:
        """Returns the payload for a call.

        Raises :class:`TypeError` if an argument does not fit, and :class:`ValueError` if the
        payload is too large.
        """
        args, kwargs = self._convert(args, kwargs, "encode")
        payload = dump({"args": args, "kwargs": kwargs} if kwargs else {"args": args})
        if len(payload) > MAX_PAYLOAD_BYTES:
            raise ValueError(self._too_large("the arguments take", payload))
        return payload

    def decode_call(self, payload: str | bytes) -> Arguments:
        """Returns the arguments in a payload. Raises :class:`Fatal` if they do not fit."""
        try:
            return self._convert(*_split_call(load(payload)), "decode")
        except MismatchError as error:
            raise Fatal(self._describe(error, "the payload")) from None
        except TypeError as error:
            raise Fatal(str(error)) from None

    def encode_result(self, value: Any) -> bytes:
        """Returns a result as JSON. Raises :class:`Fatal` if it does not fit."""
        try:
            result = dump(checked(self._result.encode, value))
        except MismatchError as error:
            raise Fatal(self._describe(error, "result")) from None
        if len(result) > MAX_PAYLOAD_BYTES:
            raise Fatal(self._too_large("the result takes", result))
        return result

    def decode_result(self, result: bytes) -> Any:
        """Decodes a result. Raises :class:`TypeError` if it does not fit the return type."""
        try:
            # A handler of the lower layer commits an empty result if it returns nothing.
            return checked(self._result.decode, load(result or b"null"))
        except MismatchError as error:
            raise TypeError(self._describe(error, "result")) from None

    def _convert(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any], direction: str
    ) -> Arguments:
        """Replaces each argument with the result of its codec's method ``direction``."""
        # Binding takes longer than a short task, and is not needed if the call is this simple.
        if not kwargs and (names := self._positional) is not None and len(names) == len(args):
            pairs = zip(names, args, strict=True)
            converted = [self._convert_one(name, value, direction) for name, value in pairs]
            return Arguments(tuple(converted), {})
        bound = self.bind(args, kwargs)
        for name, value in bound.arguments.items():
            bound.arguments[name] = self._convert_one(name, value, direction)
        return Arguments(bound.args, bound.kwargs)

    def _convert_one(self, name: str, value: Any, direction: str) -> Any:
        parameter = self._signature.parameters[name]
        if value is None and parameter.default is None:
            # A default of None makes a parameter optional, whatever its annotation says.
            return None
        convert = getattr(self._parameters[name], direction)
        try:
            return checked(_for_kind(parameter, convert), value)
        except MismatchError as error:
            raise TypeError(self._describe(error, f"argument {name}")) from None

    def _parameter_list(self) -> str:
        parameters = self._signature.parameters.values()
        return ", ".join(str(it.replace(annotation=Parameter.empty)) for it in parameters)

    def _describe(self, error: MismatchError, subject: str) -> str:
        return f"task {self._task}: {error.describe(subject)}"

    def _too_large(self, subject: str, data: bytes) -> str:
        return (
            f"task {self._task}: {subject} {len(data):,} bytes as JSON, but the limit is "
            f"{MAX_PAYLOAD_BYTES:,}; store the data elsewhere and pass a reference to it"
        )


def any_call(*args: Any, **kwargs: Any) -> Any:
    """Stands for a function whose signature is unknown."""


def _for_kind(parameter: Parameter, convert: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Extends ``convert`` to the tuple of ``*args`` or the dictionary of ``**kwargs``."""
    if parameter.kind is Parameter.VAR_POSITIONAL:
        return lambda items: [at("[{}]", index, convert, it) for index, it in enumerate(items)]
    if parameter.kind is Parameter.VAR_KEYWORD:
        return lambda items: {key: at("[{!r}]", key, convert, items[key]) for key in items}
    return convert


def _split_call(call: Any) -> tuple[tuple[Any, ...], dict[str, Any]]:
    if isinstance(call, dict) and call.keys() <= {"args", "kwargs"}:
        args, kwargs = call.get("args", []), call.get("kwargs", {})
        if isinstance(args, list) and isinstance(kwargs, dict):
            return tuple(args), kwargs
    raise MismatchError('must have the form {"args": [...], "kwargs": {...}}')


def _enclosing_names(function: Any) -> dict[str, Any]:
    """Returns the local names of the running function that has just defined ``function``.

    An annotation that is a string can refer to these names, but Python keeps no reference to them.
    """
    if "<locals>" not in getattr(function, "__qualname__", ""):
        return {}
    code = getattr(function, "__code__", None)
    frame: FrameType | None = sys._getframe()
    while frame is not None and not any(it is code for it in frame.f_code.co_consts):
        frame = frame.f_back
    return {} if frame is None else dict(frame.f_locals)
