"""The parts that the task queues on Redis have in common."""

import argparse
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import backlog
from redis import Redis


def urls(address: str) -> tuple[str, str]:
    """Returns the URLs of the broker and of the results, which have a database each."""
    return f"redis://{address}/0", f"redis://{address}/1"


class SuspendedQueue:
    """A queue whose worker is suspended until the drain, so that its slow start does not count."""

    def __init__(self, worker: int, results: Redis) -> None:
        self._worker, self._results = worker, results
        os.killpg(worker, signal.SIGSTOP)

    def drain(self, count: int) -> None:
        expected = self._results.dbsize() + count
        os.killpg(self._worker, signal.SIGCONT)
        backlog.wait_for_results(self._results.dbsize, expected)

    def close(self) -> None:
        """Leaves the worker running, because the warm-up and the measurement share it."""


def measure(
    args: argparse.Namespace,
    system: str,
    worker_arguments: list[str],
    run_task: Callable[[str], str],
    open_queue: Callable[[int, Redis], backlog.MeasuredQueue],
) -> None:
    """Runs the worker as a Python program, measures its queue and prints the report."""
    results = Redis.from_url(urls(args.address)[1], decode_responses=True)
    command = [sys.executable, *worker_arguments]
    directory = Path(__file__).parent
    with subprocess.Popen(command, cwd=directory, stdout=sys.stderr, process_group=0) as worker:
        try:
            run_task("wait until the worker is ready")
            report = backlog.measure(args, lambda _: open_queue(worker.pid, results))
        finally:
            os.killpg(worker.pid, signal.SIGCONT)
            worker.terminate()
    version = f"{system}, Redis {results.info('server')['redis_version']}"
    print(json.dumps({"version": version, "durability": durability(results), **report}))


def durability(redis: Redis) -> str:
    settings = redis.config_get("save", "appendonly", "appendfsync")
    if settings["appendonly"] == "yes":
        return f"appendfsync {settings['appendfsync']}"
    return "periodic snapshots" if settings["save"] else "no persistence"
