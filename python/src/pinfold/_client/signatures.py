"""Copies type annotations from the stubs to the runtime functions, for use by ``help()``.

The synchronous and asyncio clients share one implementation, whose functions are annotated as
returning ``Any``. Only the ``.pyi`` stubs have the precise return types for each client.
"""

from __future__ import annotations

import inspect
import re
from pathlib import Path
from types import FunctionType
from typing import Any

_STUB_DECLARATION = re.compile(
    r"^class (\w+)|^( *)(?:async )?def (\w+)|\) -> (.+?):(?: \.\.\.)?$", re.MULTILINE
)
_PARAMETER_TYPES = {"client": "Client", "options": "Unpack[SubmitOptions]", "watch": "Watch"}
"""The types to show for parameters that the implementation annotates as ``Any``."""


def tell_types(module: dict[str, Any]) -> None:
    """Annotates the public functions of a module with the return types from its stub.

    If a class inherits a method from the shared implementation, we copy the method into the class.
    This lets the synchronous and asyncio classes have different annotations for the same code.
    """
    stub = Path(module["__file__"]).with_suffix(".pyi")
    # A frozen application does not include the stubs.
    text = stub.read_text() if stub.exists() else ""
    owner, function = "", ""
    for matched_owner, indent, matched_function, result in _STUB_DECLARATION.findall(text):
        owner = matched_owner or (owner if indent or result else "")
        function = matched_function or function
        if result and function[0] != "_":
            _annotate(module, owner, function, result.replace("_ListOfSchedules", "list[Schedule]"))


def _annotate(module: dict[str, Any], owner: str, name: str, result: str) -> None:
    cls = module.get(owner)
    original = getattr(cls, name, None) if owner else module.get(name)
    # Skip private types that exist only in the stub, because they would mean nothing to a reader of
    # `help()`.
    if not isinstance(original, FunctionType) or re.search(r"\b_[A-Z]", result):
        return
    annotated = _copy(original)
    types = annotated.__annotations__
    _annotate_parameters(types)
    if cls is None:
        module[name] = annotated
    else:
        for base in cls.__mro__:
            _annotate_parameters(getattr(inspect.unwrap(base.__init__), "__annotations__", {}))
        if cls.__module__ != module["__name__"] and types["return"] not in ("Any", result):
            # Both clients export this class, so show both return types.
            result = f"{types['return']} | {result}"
        annotated.__qualname__ = f"{owner}.{name}"
        setattr(cls, name, annotated)
    types["return"] = result


def _copy(function: FunctionType) -> FunctionType:
    code, closure = function.__code__, function.__closure__
    copy = FunctionType(code, function.__globals__, None, function.__defaults__, closure)
    copy.__kwdefaults__, copy.__doc__ = function.__kwdefaults__, function.__doc__
    copy.__module__, copy.__annotations__ = function.__module__, dict(function.__annotations__)
    return copy


def _annotate_parameters(types: dict[str, Any]) -> None:
    for name, kind in _PARAMETER_TYPES.items():
        if types.get(name) == "Any":
            types[name] = kind
