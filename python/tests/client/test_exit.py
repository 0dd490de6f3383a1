"""Tests the session of a program that exits while its leader is blocked in a daemon thread."""

from __future__ import annotations

import pytest
from scripts import run

import pinfold

SCRIPT = """
    import os, subprocess, sys, threading, pinfold

    def lead(term):
        is_leading.set()
        threading.Event().wait()

    is_leading = threading.Event()
    client = pinfold.Client(sys.argv[1], session_timeout_ms=40_000)
    election = pinfold.LeaderElection(client, "/election")
    threading.Thread(target=election.run, args=[lead], daemon=True).start()
    is_leading.wait()
    LAST_STEP
"""

# The program ends when the pipe closes, which is after the exit handlers.
START_PROGRAM = 'os.dup(subprocess.Popen(["cat"], stdin=subprocess.PIPE).stdin.fileno())'
FORK = "client.close(); os.fork() or sys.exit(); os.wait(); os._exit(0)"


@pytest.mark.parametrize(
    ("last_step", "keeps_term"),
    [("pass", False), (START_PROGRAM, True), (FORK, True)],
    ids=["exit", "exit beside a program", "exit of a forked process"],
)
def test_exit_ends_the_term_only_if_it_ends_the_work(
    hosts: str, last_step: str, keeps_term: bool
) -> None:
    ended = run(SCRIPT.replace("LAST_STEP", last_step), hosts)
    assert ended.returncode == 0, ended.stderr
    with pinfold.Client(hosts) as rival:
        election = pinfold.LeaderElection(rival, "/election")
        if keeps_term:
            assert election.leader() is not None
        else:
            election.campaign(timeout=20).resign()
