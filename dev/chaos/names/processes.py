"""The servers and the clients that the tests start."""

from __future__ import annotations

import json
import os
import queue
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

# The limit of every wait. Only a test that fails reaches it.
TIMEOUT_SECONDS = 60


def wait_until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)


class Server:
    """A server that accepts clients on port 2181 of ``address``."""

    def __init__(self, directory: Path, number: int, address: str, settings: str) -> None:
        self.address = address
        data = directory / str(number)
        data.mkdir(exist_ok=True)
        (data / "myid").write_text(f"{number}\n")
        config = directory / f"{number}.cfg"
        config.write_text(
            f"dataDir={data}\ntickTime=2000\nadmin.enableServer=false\n"
            f"clientPort=2181\nclientPortAddress={address}\n{settings}"
        )

        self._log = directory / f"{number}.log"
        with self._log.open("w") as log:
            command = ["pinfold", "serve", "--config", str(config)]
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def log(self) -> str:
        return self._log.read_text()

    def status(self) -> str:
        try:
            with socket.create_connection((self.address, 2181), TIMEOUT_SECONDS) as connection:
                connection.sendall(b"srvr")
                return connection.makefile().read()
        except OSError:
            return ""

    def wait_until_serving(self) -> None:
        wait_until(lambda: "Mode: " in self.status(), f"the server at {self.address}")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Driver:
    """A client in Python, Node or C. dev/conformance/DRIVERS.md describes its protocol."""

    def __init__(self, language: str, hosts: str, session_timeout_ms: int) -> None:
        self.language = language
        command = json.loads(os.environ[f"PINFOLD_DRIVER_{language.upper()}"])
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, bufsize=1)
        self._lines: queue.SimpleQueue[str] = queue.SimpleQueue()
        threading.Thread(target=self._read, daemon=True).start()
        self._send(do="open", hosts=hosts, session_timeout_ms=session_timeout_ms)

    def wait_until_connected(self) -> None:
        """Waits for the next connection. Fails if the session ends instead."""
        while (state := self._receive().get("state")) != "connected":
            assert state != "expired", f"the session of {self.language} has expired"

    def call(self, op: str, **args: object) -> Any:
        self._send(do="call", id=1, op=op, args=args)
        while "id" not in (reply := self._receive()):
            pass
        assert "ok" in reply, f"{self.language}: {reply}"
        return reply["ok"]

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()

    def _send(self, **command: object) -> None:
        print(json.dumps({"client": "client", **command}), file=self._process.stdin)

    def _read(self) -> None:
        for line in self._process.stdout or ():
            self._lines.put(line)

    def _receive(self) -> Any:
        try:
            return json.loads(self._lines.get(timeout=TIMEOUT_SECONDS))
        except queue.Empty:
            raise AssertionError(f"timed out waiting for the {self.language} client") from None
