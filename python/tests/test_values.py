"""Tests of result types, JSON payloads and the documentation shown by ``help()``."""

from __future__ import annotations

import copy
import dataclasses
import datetime
import decimal
import inspect
import json
import pickle
import uuid
from collections.abc import Iterator
from typing import Any

import pytest
from conftest import Flavour, settle

import pinfold
import pinfold.asyncio


def test_results_are_named_tuples(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        created = client.create("/a", b"1")
        client.create("/a/b")
        children = client.get_children("/a")
        results = [created, created.stat, client.get("/a"), children, client.get_acl("/a")]
    for result in results:
        assert pickle.loads(pickle.dumps(result)) == result
        assert copy.deepcopy(result) == copy.copy(result) == result
        assert result._replace() == result
        assert list(result._asdict().values()) == list(result)
    stat = created.stat
    assert json.loads(json.dumps(stat)) == list(stat)
    assert stat.czxid == stat[0] == stat.mzxid
    assert stat._replace(version=7) > stat
    assert hash(stat) == hash(tuple(stat))
    assert eval(repr(stat), {"Stat": pinfold.Stat}) == stat


def test_len_and_in_apply_to_the_names_of_children(hosts: str) -> None:
    with pinfold.Client(hosts) as client:
        assert not client.get_children("/")
        for name in "abc":
            client.create(f"/{name}")
        children = client.get_children("/")
    assert len(children) == 3
    assert "b" in children
    assert "d" not in children
    names, stat = children
    assert sorted(names) == ["a", "b", "c"]
    assert stat.num_children == 3


@dataclasses.dataclass
class Order:
    """A dataclass for testing JSON encoding."""

    price: Any
    due: Any = None


async def test_json_payloads_support_dataclasses_decimals_dates_and_uuids(
    flavour: Flavour, hosts: str
) -> None:
    order = Order(
        decimal.Decimal("1.10"), datetime.datetime(2026, 1, 2, tzinfo=datetime.timezone.utc)
    )
    async with flavour.open(hosts) as client:
        queue = flavour.module.TaskQueue(client, "/app")
        await settle(queue.submit_json([order, uuid.UUID(int=5)]))
        async with scope(queue.claim("w")) as claim:
            assert claim.json() == [
                {"price": "1.10", "due": "2026-01-02T00:00:00+00:00"},
                "00000000-0000-0000-0000-000000000005",
            ]
        waiting = (await settle(queue.counts())).waiting
        invalid = {"orders": [Order(1), Order(float("nan"))]}
        with pytest.raises(ValueError, match=r"value\['orders'\]\[1\]\.price is nan"):
            await settle(queue.submit_json(invalid))
        assert (await settle(queue.counts())).waiting == waiting


class scope:  # noqa: N801 - a context manager
    """Awaits a call on either client, and releases the resulting resource when the block exits."""

    def __init__(self, call: Any) -> None:
        self.call = call

    async def __aenter__(self) -> Any:
        self.held = await settle(self.call)
        return self.held

    async def __aexit__(self, *_: object) -> None:
        await settle(self.held.release())


@pytest.mark.parametrize(
    ("value", "location"),
    [
        ({"a": [1, {"b": object()}]}, r"value\['a'\]\[1\]\['b'\] is <object"),
        ({(1, 2): 3}, "keys must be str"),
        (["\ud800"], r"value\[0\] is .*surrogates"),
        (Order(float("inf")), r"value\.price is inf"),
    ],
)
def test_to_json_error_locates_the_invalid_value(value: Any, location: str) -> None:
    with pytest.raises((TypeError, ValueError), match=location):
        pinfold.to_json(value)


def test_to_json_rejects_circular_references() -> None:
    value: dict[str, Any] = {}
    value["a"] = [value]
    with pytest.raises(ValueError, match="contains itself"):
        pinfold.to_json(value)


@pytest.mark.parametrize("module", [pinfold, pinfold.asyncio])
def test_public_api_has_docstrings_and_precise_types(module: Any) -> None:
    """Every public function must have a docstring and precise type annotations."""
    problems = []
    for location, function in public_callables(module):
        if not inspect.getdoc(function):
            problems.append(f"{location} is not documented")
        # For a class, Python 3.10 would report an inherited `__new__` instead of `__init__`.
        is_handle = inspect.isclass(function) and hasattr(function, "_given_by")
        signature = inspect.signature(function.__init__ if is_handle else function)
        types = {name for name, item in signature.parameters.items() if item.annotation == "Any"}
        # `value` can be anything that JSON can encode, and the decorators accept any function.
        types -= {"function", "handler", "value"}
        problems += [f"{location}: {name}" for name in types]
        if "Any" in (result := str(signature.return_annotation)) and "Coroutine" not in result:
            problems.append(f"{location} returns {result}")
    # These methods legitimately use `Any`, for example to follow the coroutine protocol.
    exempt = ["Answer.send", "Answer.throw"]
    exempt += [f"{name} returns" for name in ("json", "json_task", "result_json", "task")]
    assert [problem for problem in problems if not any(name in problem for name in exempt)] == []


def public_callables(module: Any) -> Iterator[tuple[str, Any]]:
    """Yields the name and value of each public function, class and method in ``module``."""
    for name, value in vars(module).items():
        if name.startswith("_") or not getattr(value, "__module__", "").startswith("pinfold"):
            continue
        if inspect.isfunction(value):
            yield name, value
        elif inspect.isclass(value) and not issubclass(value, (BaseException, tuple)):
            yield name, value
            bases = [base for base in value.__mro__ if base.__module__.startswith("pinfold")]
            for method in {method for base in bases for method in vars(base) if method[0] != "_"}:
                if inspect.isroutine(function := getattr(value, method)):
                    yield f"{name}.{method}", function


def test_options_are_documented() -> None:
    for cls in (pinfold.Client, pinfold.asyncio.Client, pinfold.Server, pinfold.asyncio.Server):
        names = [name for name in inspect.signature(cls).parameters if name != "self"]
        assert [
            name for name in names if f":param {name}:" not in (cls.__init__.__doc__ or "")
        ] == []
