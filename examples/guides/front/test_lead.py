"""Runs two copies of the README's election."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pinfold


@contextmanager
def candidate(hosts: str) -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, str(Path(__file__).with_name("lead.py"))]
    environment = {**os.environ, "PINFOLD_HOSTS": hosts}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def next_token(process: subprocess.Popen[str]) -> int:
    assert process.stdout
    return int(process.stdout.readline().removeprefix("leading with fencing token "))


def test_second_copy_leads_once_the_first_has_stopped(pinfold_server: pinfold.Server) -> None:
    with candidate(pinfold_server.address) as first:
        token = next_token(first)
        with candidate(pinfold_server.address) as second:
            first.terminate()
            assert first.wait(timeout=30) == 0
            assert next_token(second) > token
