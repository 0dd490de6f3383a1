"""Between the plain tuples of the native module and what users see and give."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Any

from ._vocabulary import (
    Acl,
    AclResult,
    Children,
    Created,
    Data,
    DeadLetter,
    Identity,
    KeptNode,
    Leader,
    Member,
    Participant,
    Partition,
    QueueItem,
    Schedule,
    Stat,
    TaskStatus,
)
from .errors import Error

# What `_make` does, without a call of Python code for each answer.
created = partial(tuple.__new__, Created)
data = partial(tuple.__new__, Data)
children = partial(tuple.__new__, Children)


def acl_result(value: tuple[list[tuple[int, str, str]], Stat]) -> AclResult:
    """A list of entries, and the stat."""
    acl, stat = value
    return AclResult([Acl._make(entry) for entry in acl], stat)


def multi_results(value: list[Any]) -> list[Created | Stat | None]:
    """What each step gave: a create its path, a set its stat, the others nothing."""
    return [Created._make(step) if type(step) is tuple else step for step in value]


def read_results(value: list[Any]) -> list[Data | list[str] | Error]:
    """What each read gave: data and stat, names of children, or why it failed."""
    return [Data._make(read) if type(read) is tuple else read for read in value]


def identities(value: list[tuple[str, str]]) -> list[Identity]:
    """Who the server takes the connection for."""
    return [Identity._make(entry) for entry in value]


def cached(value: tuple[Any, Any] | None) -> Data | None:
    """A znode of a cache."""
    return None if value is None else data(value)


def leader(value: tuple[bytes, int] | None) -> Leader | None:
    """Who leads."""
    return None if value is None else Leader._make(value)


def participants(value: list[tuple[bytes, int, str, bool]]) -> list[Participant]:
    """Who has something and who waits."""
    return [Participant._make(one) for one in value]


def members(value: list[tuple[str, bytes, int, int]]) -> list[Member]:
    """Who is in a group."""
    return [Member._make(one) for one in value]


def kept_node(value: tuple[str, int] | None) -> KeptNode | None:
    """A persistent node while it is there."""
    return None if value is None else KeptNode._make(value)


def partitions(value: list[tuple[str, int]]) -> list[Partition]:
    """The items of a member."""
    return [Partition._make(one) for one in value]


def queue_item(value: tuple[bytes, int, str] | None) -> QueueItem | None:
    """An item of a queue, if there was one."""
    return None if value is None else QueueItem._make(value)


def task_status(value: tuple[Any, ...] | None) -> TaskStatus | None:
    """Where a task is, if there is one."""
    return None if value is None else TaskStatus._make(value)


def dead_letters(value: list[tuple[Any, ...]]) -> list[DeadLetter]:
    """Tasks that were given up."""
    return [DeadLetter._make(one) for one in value]


def schedules(value: list[tuple[Any, ...]]) -> list[Schedule]:
    """Tasks that are submitted by themselves."""
    return [Schedule._make(one) for one in value]


def words(name: str, words: Iterable[str]) -> list[str]:
    """Some words; one that stands alone would be taken for its letters."""
    if isinstance(words, str):
        raise TypeError(f"{name} must be a sequence of str, as [{words!r}]")
    if isinstance(words, bytes):
        raise TypeError(f"{name} must be a sequence of str, not bytes")
    return list(words)
