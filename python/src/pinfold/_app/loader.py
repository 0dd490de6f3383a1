"""Imports the application that ``pinfold work MODULE:NAME`` names."""

from __future__ import annotations

import importlib
import sys
from importlib.machinery import PathFinder
from pathlib import Path
from types import ModuleType

from .app import App
from .importing import is_importing


class LoadError(Exception):
    """The target does not name an application. The message needs no traceback."""


def load_app(target: str) -> App:
    """Returns the application at ``MODULE[:NAME]``, relative to the current directory.

    ``MODULE`` can also be the path of a file. ``NAME`` defaults to ``app``, or else to the module's
    only application. Exceptions from the module's code are not caught.
    """
    location, _, name = target.partition(":")
    module_name = _prepare_import(location)
    token = is_importing.set(True)
    try:
        module = importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        if not f"{module_name}.".startswith(f"{error.name}."):
            raise
        if (package := sys.modules.get(module_name.partition(".")[0])) is not None:
            _check_not_hidden(package)
        problem = f"in {Path.cwd()} or among the packages of {sys.executable}"
        raise LoadError(f"cannot find the module {module_name} {problem}") from None
    finally:
        is_importing.reset(token)
    apps = {key: value for key, value in vars(module).items() if isinstance(value, App)}
    if not name:
        name = next(iter(apps)) if len(set(apps.values())) == 1 else "app"
    app = getattr(module, name, None)
    if not isinstance(app, App):
        _check_not_hidden(module)
        kind = type(app).__name__
        found = f"is {kind}, not a pinfold.App" if hasattr(module, name) else "does not exist"
        choices = " or ".join(f"{location}:{key}" for key in apps)
        remedy = f"use {choices}" if apps else f'define {name} = pinfold.App("/root")'
        raise LoadError(f"{name} in {_origin(module)} {found}; {remedy}")
    app._load_tasks()
    try:
        app._check_has_tasks()
    except ValueError as error:
        raise LoadError(str(error)) from None
    return app


def _origin(module: ModuleType) -> str:
    return getattr(module, "__file__", None) or module.__name__


def _check_not_hidden(module: ModuleType) -> None:
    """Raises :class:`LoadError` if the user's module has the name of one that was loaded before."""
    local = None if "." in module.__name__ else PathFinder.find_spec(module.__name__, sys.path[:1])
    if local is not None and local.origin not in (None, _origin(module)):
        raise LoadError(
            f"cannot import {local.origin}, because Python has already imported another module "
            f"named {module.__name__}; rename it"
        ) from None


def _prepare_import(location: str) -> str:
    """Makes a module or file importable, and returns the name of the module."""
    directory, name = Path.cwd(), location
    if location.endswith(".py"):
        file = Path(location).absolute()
        is_inside = file.is_relative_to(directory) and ".." not in file.parts
        if is_inside and (file.parent / "__init__.py").exists():
            name = ".".join(file.relative_to(directory).with_suffix("").parts)
        else:
            directory, name = file.parent, file.stem
    if not name or name.startswith("."):
        raise LoadError(f"invalid module name {location!r}; use MODULE:NAME, as in tasks:app")
    sys.path.insert(0, str(directory))
    return name
