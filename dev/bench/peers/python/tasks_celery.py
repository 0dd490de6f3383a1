"""Measures Celery with Redis as its broker and its result backend. CONCURRENCY is ignored.

Each core has one worker with the solo pool, which passes no job to another process. The settings
follow the guide "Optimizing" for many short tasks.
"""

import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import backlog
import celery
from redis import Redis
from values import CASE, handle_text

# The worker imports this module, and reads the server's address from its environment.
ADDRESS = os.environ.setdefault("REDIS_ADDRESS", sys.argv[1])
# The results have a database of their own, whose size is the number of results.
RESULTS = f"redis://{ADDRESS}/1"
stored = Redis.from_url(RESULTS)
app = celery.Celery(broker=f"redis://{ADDRESS}/0", backend=RESULTS)
app.conf.update(worker_prefetch_multiplier=128, worker_disable_rate_limits=True)
task = app.task(handle_text)

WORKER_OPTIONS = [
    "--pool=solo",
    "--without-gossip",
    "--without-mingle",
    "--without-heartbeat",
    "--loglevel=ERROR",
]


class CeleryQueue:
    """A queue whose workers are suspended until the drain, so that their start does not count."""

    def __init__(self, workers: list[subprocess.Popen[bytes]]) -> None:
        self._workers = workers
        self._signal(signal.SIGSTOP)

    def _signal(self, number: int) -> None:
        for worker in self._workers:
            worker.send_signal(number)

    def submit(self, payloads: list[Any]) -> list[str]:
        with app.producer_or_acquire() as producer:
            return [task.apply_async((CASE.dump(it),), producer=producer).id for it in payloads]

    def drain(self, count: int) -> None:
        expected = stored.dbsize() + count
        self._signal(signal.SIGCONT)
        backlog.wait_for_results(stored.dbsize, expected)

    def results(self, ids: list[str]) -> list[str]:
        records = stored.mget([app.backend.get_key_for_task(it) for it in ids])
        return [app.backend.decode_result(it)["result"] for it in records]

    def close(self) -> None:
        """Leaves the workers running, because the warm-up and the measurement share them."""


def start_workers(running: ExitStack) -> list[subprocess.Popen[bytes]]:
    """Starts one worker per core, and waits until all of them respond."""
    source, workers = Path(__file__), []
    command = [sys.executable, "-m", "celery", "--quiet", f"--app={source.stem}", "worker"]
    # Celery would warn of a worker that runs as root.
    environment = {**os.environ, "PYTHONWARNINGS": "ignore"}
    for core in os.sched_getaffinity(0):
        named = [*command, f"--hostname=core{core}", *WORKER_OPTIONS]
        worker = subprocess.Popen(named, cwd=source.parent, env=environment, stdout=sys.stderr)
        workers.append(running.enter_context(worker))
        running.callback(worker.kill)
    backlog.wait_for_results(lambda: len(app.control.ping(timeout=0.2)), len(workers))
    return workers


def main() -> None:
    args = backlog.parse_arguments()
    with ExitStack() as running:
        workers = start_workers(running)
        report = backlog.measure(args, lambda _: CeleryQueue(workers))
    version = f"Celery {celery.__version__}, Redis {stored.info('server')['redis_version']}"
    print(json.dumps({"version": version, "durability": "no persistence", **report}))


if __name__ == "__main__":
    main()
