"""The Pinfold side of docs/jobs/celery.md.

Each example matches the function of the same name in celery_theirs.py.
"""

import sys
from types import FunctionType

import pinfold
from pinfold import Client, TaskQueue, Worker

reasons: list[str] = []


def report(error: Exception) -> None:
    reasons.append(str(error))


def double(number: int) -> int:
    return number * 2


def fail(reason: str) -> None:
    raise OSError(reason)


def define(client: Client, worker: Worker, queue: TaskQueue) -> object:
    @worker.json_task(name="triple")
    def triple(number: int) -> int:
        return number * 3

    with worker:
        return queue.result_json(queue.submit_json(2, name="triple"), timeout=20)


def call(client: Client, worker: Worker, queue: TaskQueue) -> object:
    return queue.result_json(queue.submit_json(21, name="double"), timeout=20)


def later(client: Client, worker: Worker, queue: TaskQueue) -> object:
    task = queue.submit_json(21, name="double", delay_ms=1_000, schedule_to_start_ms=60_000)

    return queue.result_json(task, timeout=20)


def many(client: Client, worker: Worker, queue: TaskQueue) -> object:
    tasks = queue.submit_many([b"0", b"1", b"2"], name="double")
    return [queue.result_json(task, timeout=20) for task in tasks]


def state(client: Client, worker: Worker, queue: TaskQueue) -> object:
    task = queue.submit_json(21, name="double")
    status = queue.status(task)

    queue.result_json(task, timeout=20)
    return status is not None and status != queue.status(task)


def failure(client: Client, worker: Worker, queue: TaskQueue) -> object:
    task = queue.submit_json("no disk", name="fail", max_attempts=3)
    try:
        queue.result(task, timeout=20)
    except pinfold.TaskFailedError as error:
        report(error)

    return "no disk" in reasons[-1]


def cancel(client: Client, worker: Worker, queue: TaskQueue) -> object:
    task = queue.submit_json(21, name="double", delay_ms=3_600_000)
    return queue.cancel(task)


def schedule(client: Client, worker: Worker, queue: TaskQueue) -> object:
    schedules = pinfold.Schedules(client, "/app")
    schedules.add("nightly", b"21", cron="30 2 * * *", zone="Europe/Berlin", name="double")

    return [schedule.name for schedule in schedules.list()]


def main(hosts: str) -> None:
    functions = [value for value in globals().values() if isinstance(value, FunctionType)]
    rows = [each for each in functions if "queue" in each.__annotations__]
    # [readme
    client = pinfold.Client(hosts)  # For example, "zk1:2181,zk2:2181".
    master = pinfold.Master(client, "/app", keep_results_ms=3_600_000).start()
    worker = pinfold.Worker(client, "/app", capacity=4)
    queue = pinfold.TaskQueue(client, "/app")  # Needed only to submit tasks.
    # readme]
    print(f"{rows[0].__name__}: {rows[0](client, worker, queue)}", flush=True)
    worker = pinfold.Worker(client, "/app")
    worker.json_task(double, name="double")
    worker.json_task(fail, name="fail")
    with worker:
        for row in rows[1:]:
            print(f"{row.__name__}: {row(client, worker, queue)}", flush=True)
    master.stop()
    client.close()


if __name__ == "__main__":
    main(sys.argv[1])
