"""Finds the parameters that the arguments of a call belong to.

``inspect.signature`` reports the parameters of the innermost function, but a decorator can supply
some of them, either by keyword or as the first positional arguments. Such a function has several
possible layouts, and a call uses the first one that it fits.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from inspect import Parameter
from itertools import takewhile
from typing import Any, NamedTuple

from .reflection import read_signature

POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)

SUPPLIED = 3
"""The highest rank, which a parameter has if only a decorator can supply it."""


class Layout(NamedTuple):
    """The parameters that a call can fill."""

    signature: inspect.Signature
    is_partial: bool = False
    """Whether a decorator may supply the parameters that the call leaves out."""

    def bind(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> inspect.BoundArguments:
        """Binds arguments to the parameters. Raises :class:`TypeError` if they do not fit."""
        bind = self.signature.bind_partial if self.is_partial else self.signature.bind
        return bind(*args, **kwargs)


def find_layouts(function: Callable[..., Any], rank: Callable[[Parameter], int]) -> list[Layout]:
    """Returns the layouts of a function, the most likely one first.

    ``rank`` is higher for a parameter that is more likely to come from a decorator.
    """
    inner = read_signature(function)
    wrappers = _wrappers(function)
    if not wrappers:
        return [Layout(inner)]
    outer = wrappers[0]
    if not any(it.kind in _VARIADIC for it in outer.parameters.values()):
        # `functools.wraps` gives the wrapper the annotations of the parameters with the same names.
        is_subset = outer.parameters.keys() <= inner.parameters.keys()
        return [Layout(outer)] if is_subset else [Layout(inner), Layout(outer)]
    parameters = dict(inner.parameters)
    for wrapper in wrappers:
        own = (it for it in wrapper.parameters.values() if it.kind is Parameter.KEYWORD_ONLY)
        parameters |= {it.name: it for it in own if it.name not in parameters}
    listed = sorted(parameters.values(), key=lambda it: it.kind)
    required = [it for it in listed if it.kind in POSITIONAL and it.default is it.empty]
    layouts = [
        Layout(inner.replace(parameters=listed[skipped:]), is_partial=True)
        for skipped in range(len(required) + 1)
    ]
    if supplied := list(takewhile(lambda it: rank(it) == SUPPLIED, required)):
        # With optional parameters, a call could also fit `inner`, but shifted.
        return [layouts.pop(len(supplied)), Layout(inner), *layouts]
    if len(required) > 1 and rank(required[0]) > max(map(rank, required[1:])):
        layouts.insert(0, layouts.pop(1))
    return [Layout(inner), *layouts]


def accepts_keywords(function: Callable[..., Any]) -> bool:
    """Returns ``False`` if a decorator passes arguments on by position only."""
    wrappers = [it.parameters for it in _wrappers(function)]
    names = read_signature(function).parameters.keys()
    return all(
        wrapper.keys() <= names or any(it.kind is it.VAR_KEYWORD for it in wrapper.values())
        for wrapper in wrappers
    )


def _wrappers(function: Any) -> list[inspect.Signature]:
    """Returns the signatures of the decorators' functions, the outermost one first."""
    wrappers = []
    while hasattr(function, "__wrapped__") and not hasattr(function, "__signature__"):
        # A wrapper that is written in C, such as that of `functools.cache`, supplies nothing.
        if inspect.isroutine(function) or inspect.isfunction(type(function).__call__):
            wrappers.append(read_signature(function, follow_wrapped=False))
        function = function.__wrapped__
    return wrappers
