"""Lets ``breakpoint()`` in a worker process read the standard input of ``pinfold work``."""

from __future__ import annotations

import os
import sys
from typing import NoReturn


def connect_debugger() -> None:
    """Replaces ``sys.stdin`` if the supervisor shares its input. Call it before the import.

    Descriptor 0 stays empty, so that programs that a handler starts cannot take the input.
    """
    shared = os.environ.pop("PINFOLD_WORK_INPUT", None)
    if shared is None:
        # A debugger that the user has chosen may need no input.
        if not os.environ.get("PYTHONBREAKPOINT"):
            sys.breakpointhook = _refuse
        return
    descriptor = int(shared)
    os.set_inheritable(descriptor, False)
    if os.isatty(descriptor):
        # A background process is stopped if it reads from its controlling terminal, so we start a
        # session without one. The leader of a process group must leave its group for that.
        os.setpgid(0, os.getpgid(os.getppid()))
        os.setsid()
    sys.stdin = open(descriptor, closefd=False)  # noqa: SIM115


def _refuse(*_: object, **__: object) -> NoReturn:
    raise RuntimeError("breakpoint() needs the terminal; run pinfold work with --processes 1")
