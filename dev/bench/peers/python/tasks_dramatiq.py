"""Measures Dramatiq with Redis as its broker and its result backend.

The worker has the default settings: one process per core, with eight threads each. CONCURRENCY is
ignored.
"""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import backlog
import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend
from redis import Redis
from values import CASE, handle_text

# The worker imports this module, and reads the server's address from its environment.
ADDRESS = os.environ.setdefault("REDIS_ADDRESS", sys.argv[1])
broker = RedisBroker(url=f"redis://{ADDRESS}/0")
# The results have a database of their own, whose size is the number of results.
stored = Redis.from_url(f"redis://{ADDRESS}/1")
broker.add_middleware(Results(backend=RedisBackend(client=stored)))
dramatiq.set_broker(broker)
actor = dramatiq.actor(handle_text, store_results=True)


class DramatiqQueue:
    """A queue whose worker is suspended until the drain, so that its slow start does not count."""

    def __init__(self, worker: int) -> None:
        self._worker = worker
        os.killpg(worker, signal.SIGSTOP)

    def submit(self, payloads: list[Any]) -> list[str]:
        return [actor.send(CASE.dump(payload)).message_id for payload in payloads]

    def drain(self, count: int) -> None:
        expected = stored.dbsize() + count
        os.killpg(self._worker, signal.SIGCONT)
        backlog.wait_for_results(stored.dbsize, expected)

    def results(self, ids: list[str]) -> list[str]:
        return [actor.message().copy(message_id=task).get_result() for task in ids]

    def close(self) -> None:
        """Leaves the worker running, because the warm-up and the measurement share it."""


def main() -> None:
    args, source = backlog.parse_arguments(), Path(__file__)
    command = [sys.executable, "-m", "dramatiq", source.stem, "--log-file", os.devnull]
    with subprocess.Popen(command, cwd=source.parent, stdout=sys.stderr, process_group=0) as worker:
        try:
            actor.send(CASE.dump(*CASE.create(1, args.bytes)))
            backlog.wait_for_results(stored.dbsize, 1)
            report = backlog.measure(args, lambda _: DramatiqQueue(worker.pid))
        finally:
            os.killpg(worker.pid, signal.SIGCONT)
            worker.terminate()
    version = f"Dramatiq {dramatiq.__version__}, Redis {stored.info('server')['redis_version']}"
    print(json.dumps({"version": version, "durability": "no persistence", **report}))


if __name__ == "__main__":
    main()
