"""Documentation and validation of constructor options."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from typing import TypeVar

from .._option_names import checks_option_names

_Init = TypeVar("_Init", bound=Callable[..., None])


def documented(options: Mapping[str, str]) -> Callable[[_Init], _Init]:
    """Returns a decorator that documents and validates the options of an ``__init__`` method.

    The decorator appends a ``:param:`` line to the docstring for each parameter that is in
    ``options``. The decorated method rejects an unknown keyword argument with a :class:`TypeError`
    that lists the valid options.
    """

    def decorate(init: _Init) -> _Init:
        checked = checks_option_names(init)
        names = inspect.signature(init).parameters
        param_docs = [f":param {name}: {options[name]}" for name in names if name in options]
        checked.__doc__ = "\n".join([inspect.cleandoc(init.__doc__ or ""), "", *param_docs])
        return checked

    return decorate
