"""Explains why the native module cannot be imported."""

from __future__ import annotations

import platform
import sysconfig
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path


def explain(error: ImportError) -> str:
    """Returns a one-line message with the interpreter, the cause of ``error`` and the remedy."""
    build = "t" if sysconfig.get_config_var("Py_GIL_DISABLED") else ""
    interpreter = f"{platform.python_implementation()} {platform.python_version()}{build}"
    return (
        f"pinfold cannot load its native module into {interpreter} on {sysconfig.get_platform()}: "
        f"{_cause(error)}. Install the wheel for this interpreter and platform, or build the "
        "package in a clone of the repository with `pip install ./python`"
    )


def _cause(error: ImportError) -> str:
    if not isinstance(error, ModuleNotFoundError):
        # The dynamic loader names the missing library or symbol, or the wrong architecture.
        return " ".join(str(error).split())
    package = Path(__file__).parents[1]
    others = ", ".join(sorted(file.name for file in package.glob("_native*.so")))
    if not others:
        return f"{package} contains no native module"
    return f"{package} only contains {others}, not _native{EXTENSION_SUFFIXES[0]}"
