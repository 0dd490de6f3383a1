"""The part of the Python drivers that is the same for both clients. See compare.py."""

import sys
import threading
import time
from abc import ABC, abstractmethod
from typing import Any


class Watcher:
    """Records events. Each access to `record` creates a new, equal bound method."""

    def __init__(self) -> None:
        self.events: list[Any] = []

    def record(self, event: Any) -> None:
        self.events.append(event)


class Driver(ABC):
    def __init__(self, client: Any, error_class: Any) -> None:
        self.client = client
        self._error_class = error_class
        self._watchers = [Watcher() for _ in range(3)]

    @abstractmethod
    def is_connected(self) -> bool: ...

    @abstractmethod
    def children(self, path: str, watch: Any) -> list[str]: ...

    @abstractmethod
    def kind(self, event: Any) -> str: ...

    def serve(self) -> None:
        for line in sys.stdin:
            verb, path, number = line.split()
            print(self.answer(verb, path, int(number)), flush=True)

    def answer(self, verb: str, path: str, number: int) -> str:
        try:
            return " ".join(["0", *self._call(verb, path, number)])
        except self._error_class as error:
            return str(error.code)

    def _call(self, verb: str, path: str, number: int) -> list[str]:
        watch = self._watchers[number].record if number >= 0 else None
        match verb:
            case "create":
                self.client.create(path, b"%d" % number)
            case "set":
                self.client.set(path, b"set", number)
            case "delete":
                self.client.delete(path, number)
            case "get":
                data, stat = self.client.get(path, watch=watch)
                return [f"{data.decode()}@{stat.version}"]
            case "exists":
                stat = self.client.exists(path, watch=watch)
                return [f"{stat.version},{stat.cversion}" if stat else "absent"]
            case "children":
                return self.children(path, watch)
            case "calls":
                return self._take_calls(path)
            case "await":
                while self.is_connected() != bool(number):
                    time.sleep(0.002)
                # As the porting guide says, kazoo calls and forgets its watchers at a
                # disconnection, whereas Pinfold keeps them. Only new ones are comparable.
                self._watchers = [Watcher() for _ in self._watchers]
            case _:
                raise ValueError(f"unknown verb {verb}")
        return []

    def _take_calls(self, path: str) -> list[str]:
        has_fired = threading.Event()
        self.client.exists(path, watch=lambda _: has_fired.set())
        self.client.set(path, b"")
        has_fired.wait()
        calls = []
        for number, watcher in enumerate(self._watchers):
            calls += [
                f"watcher{number}:{self.kind(event)}:{event.path}" for event in watcher.events
            ]
            watcher.events.clear()
        return calls
