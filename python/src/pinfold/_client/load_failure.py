"""Explains why the native module cannot be imported."""

from __future__ import annotations

import platform
import re
import sysconfig
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

_MISSING_LIBRARY = re.compile(
    r"(\S+): cannot open shared object file: No such file"  # glibc
    r"|Error loading shared library (\S+): No such file"  # musl
)


def explain(error: ImportError) -> str:
    """Returns a one-line message with the interpreter, the cause of ``error`` and the remedy."""
    build = "t" if sysconfig.get_config_var("Py_GIL_DISABLED") else ""
    interpreter = f"{platform.python_implementation()} {platform.python_version()}{build}"
    return (
        f"pinfold cannot load its native module into {interpreter} on {sysconfig.get_platform()}: "
        f"{_cause(error)}. {_remedy(error)}"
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


def _remedy(error: ImportError) -> str:
    found = _MISSING_LIBRARY.search(str(error))
    library = found and (found[1] or found[2])
    # A module that needs the other C library was built for another platform.
    if library and not library.startswith(("libc.", "ld-")):
        return f"Install the system package that provides the shared library {library}"
    return (
        "Install the wheel for this interpreter and platform, or build the package in a clone of "
        "the repository with `pip install ./python`"
    )
