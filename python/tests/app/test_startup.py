"""Tests a worker that is stopped while its lifespans are starting."""

import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

import pinfold

APPLICATION = """
import asyncio, time, pinfold
app = pinfold.App("/startup")
app.task(len)

@app.lifespan
def first():
    yield
    print("closed")

@app.lifespan
{definition} second():
    try:
        print("starting", flush=True)
        # Python does not notice a signal that arrives just before a sleep until the sleep ends.
        while True:
            {sleep}(0.05)
    finally:
        print("interrupted")

if __name__ == "__main__":
    app.work()
"""


@pytest.mark.parametrize("is_child", [False, True])
@pytest.mark.parametrize(
    ("definition", "sleep"), [("def", "time.sleep"), ("async def", "await asyncio.sleep")]
)
@pytest.mark.extended_except("def-time.sleep-False", "async def-await asyncio.sleep-True")
def test_earlier_lifespans_are_cleaned_up(
    tmp_path: Path, is_child: bool, definition: str, sleep: str
) -> None:
    (tmp_path / "tasks.py").write_text(APPLICATION.format(definition=definition, sleep=sleep))
    ours, theirs = socket.socketpair()
    arguments = "-m pinfold._app.child tasks:app" if is_child else "tasks.py"
    # The shell moves the socket from standard input to descriptor 3.
    command = ["sh", "-c", f'exec "$0" -B {arguments} 3<&0 </dev/null', sys.executable]
    process = subprocess.Popen(command, cwd=tmp_path, stdin=theirs, stdout=subprocess.PIPE)
    with process, ours, theirs:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == b"starting\n"
            if is_child:
                ours.close()
            else:
                process.send_signal(signal.SIGTERM)
            assert process.communicate(timeout=60)[0].split() == [b"interrupted", b"closed"]
            assert is_child or process.returncode == 0
        finally:
            process.kill()


@pytest.mark.extended
def test_supervisor_lets_a_starting_child_clean_up(tmp_path: Path) -> None:
    (tmp_path / "tasks.py").write_text(APPLICATION.format(definition="def", sleep="time.sleep"))
    with pinfold.Server() as server:
        arguments = ["work", "tasks:app", "--processes", "1", "--hosts", server.address]
        command = [sys.executable, "-m", "pinfold", *arguments]
        with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE) as it:
            try:
                assert it.stdout is not None
                assert it.stdout.readline() == b"starting\n"
                it.send_signal(signal.SIGTERM)
                assert it.communicate(timeout=60)[0].split() == [b"interrupted", b"closed"]
                assert it.returncode == 0
            finally:
                it.kill()
