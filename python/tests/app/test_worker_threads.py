"""Tests which threads the worker in an application's process uses."""

import asyncio
import threading
from contextlib import closing

from polling import wait_until

import pinfold

JOBS = 40


def test_running_async_jobs_have_no_threads_of_their_own(hosts: str) -> None:
    app, started, release = pinfold.App("/shop", hosts), [], asyncio.Event()

    @app.task
    async def wait(index: int) -> int:
        started.append(index)
        if len(started) == JOBS:
            release.set()
            return threading.active_count()
        await release.wait()
        return 0

    earlier = set(threading.enumerate())
    with closing(app), app.worker(concurrency=JOBS):
        jobs = wait.submit_many([(index,) for index in range(JOBS)])
        assert 0 < max(job.result() for job in jobs) < len(earlier) + JOBS // 2
    wait_until(lambda: earlier.issuperset(threading.enumerate()))
