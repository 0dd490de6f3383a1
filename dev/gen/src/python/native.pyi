"""The native module: conversion only. It is private; use the package."""

from collections.abc import Sequence
from typing import Any, Final, final

from ._vocabulary import Acl

__all__ = [
    "CLOSED",
    "Call",
    "Client",
    "FAILURE",
    "MultiOp",
    "Op",
    "RECIPE",
    "REPLY",
    "ReadOp",
    "STATE",
    "Server",
    "VERSION",
    "WATCH",
    "api_json",
    "end_log",
    "next_log_record",
]

VERSION: Final[str]
REPLY: Final[int]
FAILURE: Final[int]
WATCH: Final[int]
STATE: Final[int]
RECIPE: Final[int]
CLOSED: Final[int]

def api_json() -> str: ...
def next_log_record(timeout: float) -> tuple[str, str, str] | None: ...
def end_log() -> None: ...

@final
class MultiOp:
    """One step of a multi. All steps happen, or none."""

    @staticmethod
    def create(
        path: str,
        data: bytes | bytearray | memoryview | None = b"",
        mode: str = "persistent",
        acl: Sequence[Acl] | None = None,
        ttl_ms: int = 0,
    ) -> MultiOp: ...
    @staticmethod
    def delete(path: str, version: int = -1) -> MultiOp: ...
    @staticmethod
    def set(
        path: str, data: bytes | bytearray | memoryview | None, version: int = -1
    ) -> MultiOp: ...
    @staticmethod
    def check(path: str, version: int = -1) -> MultiOp: ...

@final
class ReadOp:
    """One read of a multi read, which succeeds or fails by itself."""

    @staticmethod
    def get(path: str) -> ReadOp: ...
    @staticmethod
    def get_children(path: str) -> ReadOp: ...

@final
class Server:
    def __new__(
        cls,
        listen: str | None,
        data_dir: str | None,
        tick_time_ms: int,
        properties: Sequence[tuple[str, str]],
    ) -> Server: ...
    def address(self) -> str: ...
    def control(self, name: str, *arguments: int) -> None: ...
    def stop(self) -> None: ...

@final
class Client:
    def __new__(
        cls,
        hosts: str,
        session_timeout_ms: int,
        connect_timeout_ms: int,
        auth: Sequence[tuple[str, bytes]],
        read_only: bool,
        in_flight_limit: int,
        security: tuple[str | None, ...],
        renew_session: bool,
        host_silence_ms: int,
        default_acl: Sequence[Acl] | None,
        max_request_bytes: int,
        unread_event_limit: int,
    ) -> Client: ...
    def reserve(self) -> int: ...
    def submit(self, op: Op) -> int: ...
    def submit_as(self, ticket: int, op: Op) -> None: ...
    def end_turn(self) -> None: ...
    def begin(self, ticket: int, op: Op) -> Call: ...
    def cancel(self, ticket: int) -> bool: ...
    def holds(self, recipe: int) -> bool: ...
    def holds_task(self, worker: int, task: str, token: int) -> bool: ...
    def mute_task_events(self, master: int) -> None: ...
    def call(self, op: Op, timeout: float | None = None) -> Any: ...
    def call_as(self, ticket: int, op: Op, timeout: float | None = None) -> Any: ...
    def drain(self, max: int) -> list[Any]: ...
    def wait(self, timeout: float | None) -> bool: ...
    def wait_connected(self, timeout: float | None) -> bool: ...
    def connect_as(self, ticket: int) -> None: ...
    def fd(self) -> int: ...
    def state(self) -> str: ...
    def session_id(self) -> int: ...
    def session_timeout_ms(self) -> int: ...
    def is_open(self) -> bool: ...
    def renew(self) -> Client: ...
    def close(self) -> None: ...

@final
class Call:
    """An operation under way whose answer will be asked for."""
    def is_ready(self) -> bool: ...
    def answer(self, timeout: float | None = None) -> Any: ...

@final
class Op:
    """An operation with its arguments, ready to be submitted."""
    @staticmethod
    def recipe(name: str, *arguments: object) -> Op: ...
