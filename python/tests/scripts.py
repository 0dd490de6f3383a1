"""Runs Python source text in a process of its own."""

import os
import subprocess
import sys
import textwrap

# The start of a script that uses the client under gevent's monkey patching.
GEVENT_SCRIPT = """
    from gevent import monkey
    monkey.patch_all()
    import faulthandler, os, signal, sys, time
    import gevent
    import pinfold
    faulthandler.dump_traceback_later(50, exit=True)
    client = pinfold.Client(sys.argv[1]).connect()
    ticks = []

    def tick():
        while True:
            ticks.append(time.monotonic())
            gevent.sleep(0.01)

    gevent.spawn(tick)
"""


def run(script: str, hosts: str) -> subprocess.CompletedProcess[str]:
    """Runs a program of its own, which must end by itself."""
    return subprocess.run(
        [sys.executable, "-c", textwrap.dedent(script), hosts],
        capture_output=True,
        text=True,
        timeout=60,
        env=os.environ | {"PYTHONFAULTHANDLER": "1"},
    )
