"""Documentation and validation of constructor options."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from .._option_names import unknown_option

_Init = TypeVar("_Init", bound=Callable[..., None])


def documented(options: Mapping[str, str]) -> Callable[[_Init], _Init]:
    """Returns a decorator that documents and validates the options of an ``__init__`` method.

    The decorator appends a ``:param:`` line to the docstring for each parameter that is in
    ``options``. The decorated method rejects an unknown keyword argument with a :class:`TypeError`
    that lists the valid options.
    """

    def decorate(init: _Init) -> _Init:
        names = [name for name in inspect.signature(init).parameters if name != "self"]

        @functools.wraps(init)
        def checked(self: Any, *arguments: Any, **keywords: Any) -> None:
            unknown = next((name for name in keywords if name not in names), None)
            if unknown is not None:
                raise unknown_option(type(self).__name__, unknown, names)
            init(self, *arguments, **keywords)

        param_docs = [f":param {name}: {options[name]}" for name in names if name in options]
        checked.__doc__ = "\n".join([inspect.cleandoc(init.__doc__ or ""), "", *param_docs])
        return checked  # type: ignore[return-value]

    return decorate
