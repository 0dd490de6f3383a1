"""Runs seeded random sequences of calls through two clients, and compares what they report.

Usage: compare.py ADDRESS FIRST..END THEIR_DRIVER OUR_DRIVER

A driver connects to the address in its argument. It answers each line `VERB PATH NUMBER` with one
line, which starts with ZooKeeper's error code:

    create, set, delete      NUMBER is the data to create, or the expected version.
    get, exists, children    NUMBER selects one of three watchers, or none if it is -1.
    calls                    Writes to PATH, awaits that event, and lists the earlier watcher calls.
    await                    Waits until the client is connected (1) or disconnected (0).
"""

import random
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from typing import NamedTuple

from with_kazoo import KazooDriver

STEPS = 60
PATHS = ("/a", "/a", "/a/x", "/a/y", "/b")
SEED_TIMEOUT_SECONDS = 120


class Step(NamedTuple):
    verb: str
    path: str = ""
    number: int = 0
    is_foreign: bool = False
    """Whether another client makes the call."""


def generate(seed: int) -> Iterator[Step]:
    chance = random.Random(seed)

    def write(is_foreign: bool) -> Step:
        verb = chance.choice(("create", "create", "set", "delete"))
        return Step(verb, chance.choice(PATHS), chance.choice((-1, -1, -1, 0, 1)), is_foreign)

    yield Step("create")
    for _ in range(STEPS):
        roll = chance.random()
        if roll < 0.6:
            verb = chance.choice(("get", "exists", "children"))
            yield Step(verb, chance.choice(PATHS), chance.randrange(-1, 3))
            continue
        if roll < 0.98:
            yield write(is_foreign=chance.random() < 0.5)
        else:
            yield Step("await", number=0)
            yield from (write(is_foreign=True) for _ in range(chance.randrange(4)))
            yield Step("await", number=1)
        yield Step("calls")


class Link:
    """Carries connections to the server. While it is down, new connections wait."""

    def __init__(self, address: str) -> None:
        host, _, port = address.rpartition(":")
        self._server = (host, int(port))
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._ends: list[socket.socket] = []
        self._is_up = threading.Event()
        self._is_up.set()
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def restore(self) -> None:
        self._is_up.set()

    def cut(self) -> None:
        self._is_up.clear()
        while self._ends:
            with suppress(OSError):
                self._ends.pop().shutdown(socket.SHUT_RDWR)

    def _accept(self) -> None:
        while True:
            near, _ = self._listener.accept()
            self._is_up.wait()
            far = socket.create_connection(self._server)
            self._ends += [near, far]
            for ends in ((near, far), (far, near)):
                threading.Thread(target=self._carry, args=ends, daemon=True).start()

    @staticmethod
    def _carry(source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)


class Subject:
    """A driver's process, with a link and a subtree of its own."""

    def __init__(self, program: str, address: str, other: KazooDriver) -> None:
        self._other = other
        self._root = other.client.create("/sequences-", sequence=True)
        self._link = Link(address)
        command = [sys.executable, program] if program.endswith(".py") else [program]
        self._process = subprocess.Popen(
            [*command, self._link.address], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def run(self, seed: int) -> list[str]:
        return [self._answer(step, f"{self._root}/{seed}") for step in generate(seed)]

    def _answer(self, step: Step, root: str) -> str:
        if step.is_foreign:
            return self._other.answer(step.verb, root + step.path, step.number)
        if step.verb == "await" and step.number:
            self._link.restore()
        elif step.verb == "await":
            self._link.cut()
        print(step.verb, root + step.path, step.number, file=self._process.stdin, flush=True)
        assert self._process.stdout is not None
        if not (line := self._process.stdout.readline()):
            raise RuntimeError(f"{self._process.args!r} has exited at {step}")
        # Neither children nor the watchers of one change have a defined order.
        code, *words = line.replace(root, "").split()
        return " ".join([code, *sorted(words)])

    def close(self) -> None:
        self._process.kill()
        self._process.wait()


def main(address: str, seeds: str, their_driver: str, our_driver: str) -> None:
    first, end = map(int, seeds.split(".."))
    other = KazooDriver(address)
    calls = 0
    with (
        ThreadPoolExecutor() as pool,
        closing(Subject(their_driver, address, other)) as theirs,
        closing(Subject(our_driver, address, other)) as ours,
    ):
        for seed in range(first, end):
            runs = [pool.submit(subject.run, seed) for subject in (theirs, ours)]
            answers = [run.result(SEED_TIMEOUT_SECONDS) for run in runs]
            history = ""
            for step, expected, actual in zip(generate(seed), *answers, strict=True):
                history += f"{step}: {expected}\n"
                if actual != expected:
                    sys.exit(f"{history}seed {seed}: expected {expected!r}, got {actual!r}")
                calls += actual.count("watcher")
    if calls == 0:
        sys.exit("no watcher was called")
    print(f"{end - first} sequences agree, with {calls} watcher calls")


if __name__ == "__main__":
    main(*sys.argv[1:])
