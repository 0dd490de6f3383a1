"""Tests ``retry_on`` and unlimited attempts under `pinfold work`."""

from __future__ import annotations

import math
from contextlib import closing
from pathlib import Path

from supervised import PATIENCE, failure, supervise

import pinfold

SOURCE = """
import asyncio, os, pinfold
app = pinfold.App("/policy", task_defaults={"retry_on": ConnectionError})

@app.middleware
def audit(task):
    result = yield
    print("audit", task.args, result)

@app.task
async def webhook(last):
    task = pinfold.current_task()
    if task.attempt == 1:
        os._exit(1)
    if task.attempt == 2:
        await asyncio.sleep(600)
    if task.attempt < 5:
        raise ConnectionResetError
    return {"limit": str(task.max_attempts)}[last]
"""


def test_only_an_unlisted_exception_ends_an_unlimited_job(tmp_path: Path, hosts: str) -> None:
    (tmp_path / "tasks.py").write_text(SOURCE)
    defaults = {"max_attempts": math.inf, "initial_backoff": 0, "time_limit": 1}
    app = pinfold.App("/policy", hosts, task_defaults=defaults)
    with closing(app), supervise(tmp_path, hosts, "-p", "2") as supervisor:
        good, bad = app.remote("webhook").submit_many([("limit",), ("other",)])
        assert good.result(PATIENCE) == "inf"
        assert "KeyError" in failure(bad)
        assert bad.info().attempts == 5
        supervisor.wait_for(r"audit \('limit',\) inf")
