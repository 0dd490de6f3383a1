"""Argument checks for recipe constructors, with errors that explain the correct usage."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NoReturn

from .._client.coroutines import cannot_await, is_async
from .._session import Session

_PACKAGES = ("pinfold", "pinfold.asyncio")


class RecipeHandle:
    """The base class for objects that wrap a native recipe handle.

    Only recipe operations create these objects. Calling the class directly raises a
    :class:`TypeError` that names the operation to call instead.
    """

    _given_by: str

    def __new__(cls, *arguments: Any, **_: Any) -> Any:
        """Checks that ``arguments`` starts with a client and an integer handle."""
        if len(arguments) < 2 or not isinstance(arguments[1], int):
            raise TypeError(f"{cls.__name__} cannot be created directly; call {cls._given_by}")
        return super().__new__(cls)


class ScopeFactory:
    """The base class for recipes that are easily mistaken for their own context managers."""

    _scope_call: str

    def _reject_block(self, *_: object) -> NoReturn:
        name = type(self).__name__
        raise TypeError(f"{name} is not a context manager; use {name}(...).{self._scope_call}")

    # Type checkers must keep rejecting the `with` statement.
    if not TYPE_CHECKING:
        __enter__ = __exit__ = __aenter__ = __aexit__ = _reject_block


def check_function(client: Any, name: str, function: Any) -> None:
    """Raises :class:`TypeError` if ``client`` cannot run the argument ``name``."""
    if not callable(function):
        raise TypeError(f"{name} must be callable, not {type(function).__name__}")
    if is_async(function) and not client._router.runs_coroutines:
        raise TypeError(cannot_await(function))


def any_client(recipe: type, client: Any) -> Any:
    """Returns ``client``, which may be of either kind, or raises :class:`TypeError`."""
    if not isinstance(client, Session):
        kind = type(client).__name__
        raise TypeError(f"{recipe.__name__} requires a pinfold.Client as its client, not {kind}")
    return client


def own_client(recipe: type, client: Any) -> Any:
    """Returns ``client``, or raises :class:`TypeError` if the recipe class cannot use it."""
    any_client(recipe, client)
    expected, actual = _package_of(recipe, "recipes"), _package_of(type(client), "client")
    if expected not in (None, actual):
        name = recipe.__name__
        raise TypeError(f"{expected}.{name} cannot use a {actual}.Client; use {actual}.{name}")
    return client


def _package_of(cls: type, module: str) -> str | None:
    """Returns the package that defines ``cls``, or ``None`` if both clients share the class."""
    modules = {base.__module__ for base in cls.__mro__}
    return next((package for package in _PACKAGES if f"{package}.{module}" in modules), None)
