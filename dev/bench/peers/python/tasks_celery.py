"""Measures Celery with Redis as its broker and its result backend.

The worker has the default prefork pool, with one process per core. CONCURRENCY sets the prefetch
multiplier, which should be high for many short tasks.
"""

from pathlib import Path

import backlog
import celery
import redis_backlog

# The worker imports this module, and receives the server's address as an option.
app = celery.Celery("tasks_celery")
# An application with a result backend would subscribe to the result of every task that it sends,
# which slows down both the submission and the drain.
sender = celery.Celery(set_as_current=False)


@app.task(name="upper")
def upper(payload: str) -> str:
    return payload.upper()


def run_task(payload: str) -> str:
    return upper.delay(payload).get(timeout=backlog.STALL_SECONDS)


class CeleryQueue(redis_backlog.SuspendedQueue):
    run = staticmethod(run_task)

    def submit(self, payloads: list[str]) -> list[str]:
        # Celery has no bulk call. Like `group`, we send all the tasks through one producer.
        with sender.producer_or_acquire() as producer:
            send = sender.send_task
            return [send("upper", [payload], producer=producer).id for payload in payloads]

    def results(self, ids: list[str]) -> list[str]:
        return [app.backend.get_task_meta(task)["result"] for task in ids]


def main() -> None:
    args = backlog.parse_arguments()
    broker, results = redis_backlog.urls(args.address)
    app.conf.update(broker_url=broker, result_backend=results)
    sender.conf.broker_url = broker
    worker = ["-m", "celery", "--quiet", f"--broker={broker}", f"--result-backend={results}"]
    worker += [f"--app={Path(__file__).stem}", "worker", "--loglevel=ERROR"]
    worker += [f"--prefetch-multiplier={args.concurrency}"]
    worker += ["--without-gossip", "--without-mingle", "--without-heartbeat"]
    redis_backlog.measure(args, f"Celery {celery.__version__}", worker, run_task, CeleryQueue)


if __name__ == "__main__":
    main()
