"""Finishes the App at /typed of a stored archive. Arguments: the hosts and the values as JSON.

No task has annotations, so each class comes from the stored data. `results` has the `repr` of each
stored result, and `arguments` that of each waiting job's argument.
"""

import json
import sys
from contextlib import closing
from typing import Any

import pinfold

hosts = sys.argv[1]
expected: dict[str, dict[str, str]] = json.loads(sys.argv[2])
app = pinfold.App("/typed", hosts, keep_results=None)


@app.task(name="echo", aliases=["repeat"])
def echo(value: Any) -> Any:
    """Returns its argument."""
    return value


@app.task(name="count")
def count() -> Any:
    """Has stored a dictionary with an integer key, and is not due again for a year."""


@app.task(name="describe")
def describe(value: Any) -> Any:
    """Returns the argument as the handler has received it."""
    return repr(value)


count.schedule(name="yearly", cron="0 0 1 1 *")

with closing(app):
    tasks = {task.name: task for task in (echo, count)}
    results = {job: tasks[app.job(job).info().name].job(job) for job in expected["results"]}
    found = {"results": {name: repr(job.result()) for name, job in results.items()}}
    schedules = [schedule.name for schedule in app.schedules()]
    with app.worker():
        found["arguments"] = {job: describe.job(job).result() for job in expected["arguments"]}
assert found == expected, found
assert schedules == ["yearly"], schedules
