"""Starts a worker process of `pinfold work`, and takes the supervisor's end of its socket."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any


def start_frame(run: int, name: str, *args: Any) -> dict[str, Any]:
    job = {"id": "t-1", "name": name, "payload": json.dumps({"args": args})}
    attempt = {"attempt": 2, "max_attempts": 1, "submitted_at_ms": 0, "token": 9}
    return {"type": "start", "run": run, "deadline_ms": 2**53, "concurrency": 8, **job, **attempt}


class Child:
    """A worker process, and the socket to it."""

    def __init__(self, process: subprocess.Popen[str], channel: socket.socket) -> None:
        self.process, self.channel = process, channel
        self._lines = channel.makefile()
        self.greeting = self.receive()

    def send(self, **frame: Any) -> None:
        self.send_together(frame)

    def send_together(self, *frames: dict[str, Any]) -> None:
        self.channel.sendall("".join(f"{json.dumps(frame)}\n" for frame in frames).encode())

    def receive(self, skips_started: bool = True) -> Any:
        while True:
            frame = json.loads(self._lines.readline())
            self.elapsed_us = frame.pop("elapsed_us", None)
            if frame["type"] != "started" or not skips_started:
                return frame

    def start(self, run: int, name: str, *args: Any) -> None:
        self.send(**start_frame(run, name, *args))

    def cancel(self, run: int, reason: str, **fields: Any) -> None:
        defaults = {"kill_in_ms": 600_000, "timed_out": False, "lost": False}
        self.send(type="cancel", run=run, reason=reason, **defaults | fields)

    def run(self, name: str, *args: Any) -> Any:
        self.start(1, name, *args)
        return self.receive()

    def receive_steps(self, count: int) -> list[str]:
        """Returns the type and the run of each of the next frames, including ``started``."""
        frames = [self.receive(skips_started=False) for _ in range(count)]
        return [f"{frame['type']} {frame['run']}" for frame in frames]

    def hang_up(self) -> int:
        self._lines.close()
        self.channel.close()
        return self.process.wait()


@contextmanager
def spawn(target: str, directory: Path = Path(__file__).parent) -> Iterator[Child]:
    ours, theirs = socket.socketpair()
    # The shell moves the socket from standard input to descriptor 3.
    script = 'PYTHONUNBUFFERED= exec "$0" -B -m pinfold._app.child "$1" 3<&0 </dev/null'
    command = ["sh", "-c", script, sys.executable, target]
    with theirs:
        process = subprocess.Popen(
            command, cwd=directory, stdin=theirs, stdout=subprocess.PIPE, text=True
        )
    with process, ours:
        try:
            child = Child(process, ours)
            yield child
            child.hang_up()
        finally:
            process.kill()
