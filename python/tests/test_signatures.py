"""Tests that introspection shows the real parameters, types and text of the generated methods."""

from __future__ import annotations

import inspect
import pydoc
import re
import sys
from collections.abc import Callable, Iterator
from types import ModuleType
from typing import Any, get_type_hints

import pytest

import pinfold
import pinfold.asyncio

both_packages = pytest.mark.parametrize("package", [pinfold, pinfold.asyncio])


def recipe_functions(package: ModuleType) -> Iterator[Callable[..., Any]]:
    """Yields the recipes' public functions, constructors and methods."""
    for name in package.recipes.__all__:
        value = getattr(package, name)
        if inspect.isfunction(value):
            yield value
            continue
        for method, function in inspect.getmembers(value, inspect.isfunction):
            if method == "__init__" or not method.startswith("_"):
                yield function


@both_packages
def test_signature_has_the_parameters_and_their_defaults(package: ModuleType) -> None:
    parameters = inspect.signature(package.TaskQueue.dead_letters).parameters.values()
    assert [(parameter.name, parameter.default) for parameter in parameters] == [
        ("self", inspect.Parameter.empty),
        ("after", ""),
        ("limit", 100),
        ("timeout", None),
    ]


def test_each_client_has_its_own_result_types() -> None:
    parameters = {"data": bytes, "timeout": float | None}
    assert get_type_hints(pinfold.Lock.acquire) == {**parameters, "return": pinfold.Hold}
    awaited = pinfold.asyncio.Answer[pinfold.asyncio.Hold]
    assert get_type_hints(pinfold.asyncio.Lock.acquire) == {**parameters, "return": awaited}

    clients = (pinfold.Client, pinfold.Pipeline, pinfold.asyncio.Client)
    assert [get_type_hints(client.get)["return"] for client in clients] == [
        pinfold.Data,
        pinfold.Answer[pinfold.Data],
        pinfold.asyncio.Answer[pinfold.Data],
    ]


@both_packages
def test_type_hints_of_every_recipe_resolve(package: ModuleType) -> None:
    for function in recipe_functions(package):
        parameters = inspect.signature(function).parameters
        # The type of the submit options needs `typing.Unpack`.
        if sys.version_info >= (3, 11) or "options" not in parameters:
            assert get_type_hints(function).keys() >= {*parameters, "return"} - {"self"}, function


@both_packages
def test_help_shows_the_parameters_and_their_text(package: ModuleType) -> None:
    text = pydoc.plain(pydoc.render_doc(package.Counter))
    assert "compare_and_set(self, expected: 'int', number: 'int')" in text
    assert ":param expected: The value that the counter must currently have." in text


@both_packages
def test_docstrings_use_no_terms_of_the_c_interface(package: ModuleType) -> None:
    terms = re.compile(r"\bnull\b|wait_ms|CLAIM_LOST|NO_NODE|returned handle|handle (also )?emits")
    for function in recipe_functions(package):
        assert not terms.search(inspect.getdoc(function) or ""), function
