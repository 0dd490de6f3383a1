# mypy: disable-error-code="import-untyped,import-not-found,untyped-decorator"
# pyright: reportMissingImports=false, reportFunctionMemberAccess=false
"""The Celery side of docs/jobs/migration.md.

This program must print the same output as celery_ours.py.
"""

import sys
from types import FunctionType

from celery import Celery, group
from celery.contrib.testing.worker import start_worker
from celery.schedules import crontab

app = Celery("moving")
reasons: list[str] = []


def report(error: Exception) -> None:
    reasons.append(str(error))


@app.task
def double(number: int) -> int:
    return number * 2


@app.task(autoretry_for=(OSError,), max_retries=2, retry_backoff=1, retry_jitter=False)
def fail(reason: str) -> None:
    raise OSError(reason)


def define(app: Celery) -> object:
    """Define a task"""

    @app.task
    def triple(number: int) -> int:
        return number * 3

    with start_worker(app, pool="solo", perform_ping_check=False):
        return triple.delay(2).get(timeout=20)


def call(app: Celery) -> object:
    """Submit a job and wait for its result"""
    return double.delay(21).get(timeout=20)


def later(app: Celery) -> object:
    """Delay a job by one second, and expire it if it has not started within a minute"""
    task = double.apply_async((21,), countdown=1, expires=60)

    return task.get(timeout=20)


def many(app: Celery) -> object:
    """Submit a batch of jobs"""
    return group(double.s(number) for number in range(3))().get(timeout=20)


def state(app: Celery) -> object:
    """Get the status of a job"""
    task = double.delay(21)
    state = task.state

    task.get(timeout=20)
    return state in {"PENDING", "STARTED", "SUCCESS"} and task.state == "SUCCESS"


def failure(app: Celery) -> object:
    """Get the error of a failed job"""
    try:
        fail.delay("no disk").get(timeout=20)
    except OSError as error:
        report(error)

    return "no disk" in reasons[-1]


def cancel(app: Celery) -> object:
    """Cancel a job"""
    task = double.apply_async((21,), countdown=3600)
    task.revoke()

    return True


def schedule(app: Celery) -> object:
    """Schedule a task for 02:30 every day"""
    app.conf.timezone = "Europe/Berlin"
    app.conf.beat_schedule = {
        "nightly": {"task": double.name, "schedule": crontab(minute=30, hour=2), "args": (21,)}
    }

    return list(app.conf.beat_schedule)


def main(redis: str) -> None:
    app.conf.update(broker_url=f"redis://{redis}/0", result_backend=f"redis://{redis}/1")
    functions = [value for value in globals().values() if isinstance(value, FunctionType)]
    rows = [each for each in functions if each.__module__ == __name__ and each.__doc__]
    # The first example starts its own worker, because a Celery worker only runs the tasks that
    # were registered before it started.
    print(f"{rows[0].__name__}: {rows[0](app)}", flush=True)
    with start_worker(app, pool="solo", perform_ping_check=False):
        for row in rows[1:]:
            print(f"{row.__name__}: {row(app)}", flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
