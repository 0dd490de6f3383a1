"""Tests which threads of a worker process `submit_once` covers."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from supervised import PATIENCE, supervise

import pinfold

SOURCE = """
import asyncio, pinfold
from concurrent.futures import ThreadPoolExecutor
app = pinfold.App("/threads")
part, pool, background = app.remote("part"), ThreadPoolExecutor(2), ThreadPoolExecutor(1)
background.submit(int).result()

def submit(name):
    return part.submit(name)

def fail_once():
    if pinfold.current_task().attempt == 1:
        raise ConnectionError

@app.task(submit_once=True, initial_backoff=0.001)
def pooled():
    list(pool.map(submit, ["pooled", "pooled"]))
    fail_once()

@app.task(submit_once=True, initial_backoff=0.001)
async def copied():
    await asyncio.to_thread(submit, "copied")
    await asyncio.wrap_future(background.submit(submit, "background"))
    fail_once()

async def lose_context():
    await asyncio.get_running_loop().run_in_executor(None, submit, pinfold.current_task().name)
    fail_once()

app.task(lose_context, name="plain", initial_backoff=0.001)
app.task(lose_context, name="lost", submit_once=True, initial_backoff=0.001)
"""


def test_thread_is_covered_if_its_attempt_is_known_and_warned_of_otherwise(tmp_path: Path) -> None:
    (tmp_path / "tasks.py").write_text(SOURCE)
    with (
        pinfold.Server() as server,
        closing(pinfold.App("/threads", server.address)) as app,
        supervise(tmp_path, server.address, "-p", "1", "-c", "4") as supervisor,
    ):
        for name in ("pooled", "copied", "plain", "lost"):
            app.remote(name).submit().result(PATIENCE)
        parts = [job.args[0] for job in app.jobs(task="part")]
        assert supervisor.stop() == 0
    counts = {name: parts.count(name) for name in parts}
    assert counts == {"pooled": 2, "copied": 1, "background": 2, "plain": 2, "lost": 2}
    assert supervisor.find(r"RuntimeWarning: task (\w+): submit_once does not cover") == ["lost"]
