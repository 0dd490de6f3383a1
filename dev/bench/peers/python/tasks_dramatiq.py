"""Measures Dramatiq with Redis as its broker and its result backend.

The worker has the default settings: one process per core, with eight threads each. CONCURRENCY is
ignored.
"""

import os
import sys
from pathlib import Path

import backlog
import dramatiq
import redis_backlog
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

# The worker imports this module, and reads the server's address from its environment.
BROKER, RESULTS = redis_backlog.urls(os.environ.setdefault("REDIS_ADDRESS", sys.argv[1]))
broker = RedisBroker(url=BROKER)
broker.add_middleware(Results(backend=RedisBackend(url=RESULTS)))
dramatiq.set_broker(broker)


@dramatiq.actor(store_results=True)
def upper(payload: str) -> str:
    return payload.upper()


def run_task(payload: str) -> str:
    return upper.send(payload).get_result(block=True, timeout=backlog.STALL_SECONDS * 1000)


class DramatiqQueue(redis_backlog.SuspendedQueue):
    run = staticmethod(run_task)

    def submit(self, payloads: list[str]) -> list[str]:
        return [upper.send(payload).message_id for payload in payloads]

    def results(self, ids: list[str]) -> list[str]:
        return [upper.message().copy(message_id=task).get_result() for task in ids]


def main() -> None:
    args, system = backlog.parse_arguments(), f"Dramatiq {dramatiq.__version__}"
    worker = ["-m", "dramatiq", Path(__file__).stem, "--log-file", os.devnull]
    redis_backlog.measure(args, system, worker, run_task, DramatiqQueue)


if __name__ == "__main__":
    main()
