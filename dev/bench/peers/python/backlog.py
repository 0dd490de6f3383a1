"""Measures a task queue: PROGRAM ADDRESS CONCURRENCY BYTES TASKS.

The procedure and the report are those of `backlog.mjs`, without the single tasks.
"""

import argparse
import math
import os
import time
from collections.abc import Callable
from typing import Any, Protocol

from values import CASE

BATCH = 1000
MAX_WARMUP_TASKS = 5000
POLL_SECONDS = 0.01
STALL_SECONDS = 60


class MeasuredQueue(Protocol):
    """A queue with the handler of `values.py`."""

    def submit(self, payloads: list[Any]) -> list[str]:
        """Submits tasks and returns their IDs."""

    def drain(self, count: int) -> None:
        """Starts the worker, and waits until `count` results are stored."""

    def results(self, ids: list[str]) -> list[str]:
        """Reads stored results."""

    def close(self) -> None:
        """Stops the worker that `drain` started."""


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text} is not a positive integer")
    return int(text)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("address")
    for name in ["concurrency", "bytes", "tasks"]:
        parser.add_argument(name, type=positive)
    return parser.parse_args()


def wait_for_results(count_stored: Callable[[], int], expected: int) -> None:
    """Polls until `expected` results are stored, and fails if their number stops growing."""
    stored, progressed = 0, time.monotonic()
    while (now := count_stored()) < expected:
        if now > stored:
            stored, progressed = now, time.monotonic()
        elif time.monotonic() - progressed > STALL_SECONDS:
            raise TimeoutError(f"the worker stored no result for {STALL_SECONDS} s")
        time.sleep(POLL_SECONDS)


def measure(
    args: argparse.Namespace, open_queue: Callable[[str], MeasuredQueue]
) -> dict[str, float]:
    """Measures a queue, after a shorter warm-up run on another queue."""
    name = f"bench-{os.getpid()}"
    warmup = min(math.ceil(args.tasks / 10), MAX_WARMUP_TASKS)
    run_phases(open_queue(f"{name}-warmup"), args.bytes, warmup)
    return run_phases(open_queue(name), args.bytes, args.tasks)


def run_phases(queue: MeasuredQueue, size: int, tasks: int) -> dict[str, float]:
    payloads = CASE.create(tasks, size)
    batches = [payloads[first : first + BATCH] for first in range(0, tasks, BATCH)]
    print("submit started", flush=True)
    started = time.monotonic()
    ids = [queue.submit(batch) for batch in batches]
    submitted = time.monotonic()
    print("drain started", flush=True)
    queue.drain(tasks)
    drained = time.monotonic()
    print("drain ended", flush=True)
    for batch, batch_ids in zip(batches, ids, strict=True):
        for payload, result in zip(batch, queue.results(batch_ids), strict=True):
            check(payload, result)
    queue.close()
    return {
        "tasks": tasks,
        "submitted_per_second": tasks / (submitted - started),
        "drain_started": submitted,
        "drain_ended": drained,
    }


def check(payload: Any, result: str) -> None:
    if result != (expected := CASE.handler(payload)):
        raise RuntimeError(f"a task returned {result!r} instead of {expected!r}")
