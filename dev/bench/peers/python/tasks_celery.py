"""Measures Celery with Redis as its broker and its result backend.

CONCURRENCY sets the prefetch multiplier, which should be high for many short tasks. It does not set
the size of the pool, because a pool of 100 threads is slower than either choice of `--pool`: the
default prefork pool with one process per core, and the solo pool, which runs tasks inline.
"""

import asyncio
import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import backlog
import celery
from redis import Redis

POLL_SECONDS = 0.01
STALL_SECONDS = 60

# The worker imports this module, and reads the server's address from its environment.
app = celery.Celery("tasks_celery")


@app.task(name="upper")
def upper(payload: str) -> str:
    return payload.upper()


class CeleryQueue:
    """Celery's client blocks. That is harmless here, because the event loop has no other work."""

    def __init__(self, worker: subprocess.Popen[bytes], backend: Redis) -> None:
        self._worker, self._backend = worker, backend
        # Suspending the worker lets a backlog build up, and keeps its slow start out of the drain.
        worker.send_signal(signal.SIGSTOP)
        # An application with a result backend would subscribe to the result of every task that it
        # sends, which slows down both the submission and the drain.
        self._sender = celery.Celery(set_as_current=False)
        self._sender.conf.broker_url = app.conf.broker_url

    async def submit(self, payloads: list[str]) -> list[str]:
        # Celery has no bulk call. Like `group`, we send all the tasks through one producer.
        with self._sender.producer_or_acquire() as producer:
            send = self._sender.send_task
            return [send("upper", [payload], producer=producer).id for payload in payloads]

    async def drain(self, count: int) -> None:
        expected = self._backend.dbsize() + count
        self._worker.send_signal(signal.SIGCONT)
        stored, progressed = 0, time.monotonic()
        while (now := self._backend.dbsize()) < expected:
            if now > stored:
                stored, progressed = now, time.monotonic()
            elif time.monotonic() - progressed > STALL_SECONDS:
                raise TimeoutError(f"the worker stored no result for {STALL_SECONDS} s")
            await asyncio.sleep(POLL_SECONDS)

    async def results(self, ids: list[str]) -> list[str]:
        return [app.backend.get_task_meta(task)["result"] for task in ids]

    async def run(self, payload: str) -> str:
        return upper.delay(payload).get(timeout=STALL_SECONDS)

    async def close(self) -> None:
        """Leaves the worker running, because the warm-up and the measurement share it."""


def durability(redis: Redis) -> str:
    settings = redis.config_get("save", "appendonly", "appendfsync")
    if settings["appendonly"] == "yes":
        return f"appendfsync {settings['appendfsync']}"
    return "periodic snapshots" if settings["save"] else "no persistence"


def main() -> None:
    parser = backlog.parser()
    parser.add_argument("--pool", choices=["prefork", "solo"], default="prefork")
    args = parser.parse_args()
    broker, results = (f"redis://{args.address}/{database}" for database in range(2))
    app.conf.update(broker_url=broker, result_backend=results)
    backend = Redis.from_url(results, decode_responses=True)
    version = f"Celery {celery.__version__}, Redis {backend.info('server')['redis_version']}"
    source = Path(__file__)
    command = [sys.executable, "-m", "celery", "--quiet", f"--app={source.stem}", "worker"]
    command += [f"--pool={args.pool}", f"--prefetch-multiplier={args.concurrency}"]
    command += ["--loglevel=ERROR", "--without-gossip", "--without-mingle", "--without-heartbeat"]
    environment = {**os.environ, "CELERY_BROKER_URL": broker, "CELERY_RESULT_BACKEND": results}
    with subprocess.Popen(command, cwd=source.parent, env=environment, stdout=sys.stderr) as worker:
        try:
            while not app.control.ping(timeout=0.2, limit=1):
                if worker.poll() is not None:
                    sys.exit(f"the Celery worker exited with status {worker.returncode}")
            report = asyncio.run(backlog.measure(args, lambda _: CeleryQueue(worker, backend)))
        finally:
            worker.send_signal(signal.SIGCONT)
            worker.terminate()
    del report["drain_cpu_us"]  # It does not include the worker's processes.
    print(json.dumps({"version": version, "durability": durability(backend), **report}))


if __name__ == "__main__":
    main()
