"""Tests that daemon threads which keep calling a client do not abort the interpreter at exit."""

from __future__ import annotations

import pytest
from scripts import run

SCRIPT = """
    import sys, threading, pinfold

    client = pinfold.Client(sys.argv[1])
    hold = pinfold.Lock(client, "/lock").acquire()
    client.close()
    # CPython ends a thread where it takes the GIL, so let the threads pass it often.
    sys.setswitchinterval(1e-5)

    def call():
        client.get("/")

    def enter():
        with hold:
            pass

    def repeat():
        is_running.wait()
        while True:
            try:
                STEP()
            except pinfold.Error:
                pass

    is_running = threading.Barrier(9)
    for _ in range(8):
        threading.Thread(target=repeat, daemon=True).start()
    is_running.wait()
    threading.Event().wait(0.05)
"""


@pytest.mark.parametrize("step", ["call", "enter"])
@pytest.mark.extended_except("call")
def test_daemon_threads_that_survive_errors_do_not_abort_the_exit(hosts: str, step: str) -> None:
    for _ in range(3):
        ended = run(SCRIPT.replace("STEP", step), hosts)
        assert (ended.returncode, ended.stderr) == (0, "")
