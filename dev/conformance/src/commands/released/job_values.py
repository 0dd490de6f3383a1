"""Prints each call or result that two versions of the Python package cannot exchange.

The arguments are the source directories of the released package and of the current one.
"""

import dataclasses
import importlib
import sys
import types
from collections.abc import Callable
from datetime import date
from decimal import Decimal
from typing import Any
from unittest.mock import Mock

import pydantic


class Patch(pydantic.BaseModel, extra="forbid"):
    name: str | None = None
    email: str | None = pydantic.Field(None, alias="eMail")


@dataclasses.dataclass
class Order:
    lines: dict[int, Decimal | date]
    patches: list[Patch]


def ship(order: Order, note: Any = None, *, day: date | None = None) -> Order:
    raise NotImplementedError


ORDER = Order({1: Decimal("1.10"), 2: date(2030, 1, 2)}, [Patch(name="Ann"), Patch()])
CALLS: list[tuple[tuple[Any, ...], dict[str, Any]]] = [
    ((ORDER,), {}),
    ((ORDER, {"a": [1.5, None]}), {"day": date(2030, 1, 2)}),
    ((), {"note": "fragile", "order": ORDER}),
]


def load_signature(name: str, sources: str) -> Any:
    """Imports the conversion of values without the package's native module."""
    for package in ("", "._app", "._client", "._recipes", "._recipes.tasks"):
        module = sys.modules[name + package] = types.ModuleType(name + package)
        module.__path__ = [f"{sources}/pinfold{package.replace('.', '/')}"]
    sys.modules[f"{name}._native"] = Mock()
    return importlib.import_module(f"{name}._app.json_form.signature").Signature


def observe(function: Callable[..., Any], *arguments: Any) -> str:
    try:
        return repr(function(*arguments))
    except Exception as error:
        return f"{type(error).__name__}: {error}"


def check(direction: str, sender: Any, receiver: Any) -> None:
    def deliver(args: Any, kwargs: Any) -> Any:
        return receiver.bind(*receiver.decode_call(sender.encode_call(args, kwargs)))

    for call in CALLS:
        if (seen := observe(deliver, *call)) != repr(receiver.bind(*call)):
            print(f"{direction}: the call {call} arrives as {seen}")
    if (seen := observe(receiver.decode_result, sender.encode_result(ORDER))) != repr(ORDER):
        print(f"{direction}: a result arrives as {seen}")


released = load_signature("released", sys.argv[1])("ship", ship)
current = load_signature("current", sys.argv[2])("ship", ship, is_defined=True)
check("released to current", released, current)
check("current to released", current, released)
