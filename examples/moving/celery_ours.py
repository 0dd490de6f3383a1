"""The Pinfold side of docs/jobs/migration.md.

Each example matches the function of the same name in celery_theirs.py.
"""

import sys

import pinfold

app = pinfold.App("/app", hosts=sys.argv[1])
reasons: list[str] = []


def report(error: Exception) -> None:
    reasons.append(str(error))


@app.task
def double(number: int) -> int:
    return number * 2


@app.task
def fail(reason: str) -> None:
    raise OSError(reason)


def define() -> object:
    @app.task
    def triple(number: int) -> int:
        return number * 3

    with app.worker():
        return triple.submit(2).result(timeout=20)


def call() -> object:
    return double.submit(21).result(timeout=20)


def later() -> object:
    job = double.options(delay=1, schedule_to_start=60).submit(21)

    return job.result(timeout=20)


def many() -> object:
    jobs = double.submit_many([(0,), (1,), (2,)])
    return [job.result(timeout=20) for job in jobs]


def state() -> object:
    job = double.submit(21)
    state = job.status().state

    job.result(timeout=20)
    return state != "dead" and job.status().state == "done"


def failure() -> object:
    try:
        fail.submit("no disk").result(timeout=20)
    except pinfold.JobFailedError as error:
        report(error)

    return "no disk" in reasons[-1]


def cancel() -> object:
    job = double.options(delay=3600).submit(21)
    return job.cancel()


def schedule() -> object:
    double.schedule("nightly", cron="30 2 * * *", zone="Europe/Berlin", args=(21,))

    with app.worker(), pinfold.Client(sys.argv[1]) as client:
        return [schedule.name for schedule in pinfold.Schedules(client, "/app").list()]


def main() -> None:
    # Two examples change the App, so each starts its own worker. A schedule is declared first.
    names = schedule()
    print(f"define: {define()}")
    with app.worker():
        for row in (call, later, many, state, failure, cancel):
            print(f"{row.__name__}: {row()}")
    print(f"schedule: {names}")


if __name__ == "__main__":
    main()
