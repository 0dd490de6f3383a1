"""Tests that distant submitters whose connections keep breaking neither duplicate nor drop a job.

Set `PINFOLD_SUBMITS` to change the number of submits.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

import pytest
from relay import relay
from supervised import supervise

import pinfold

ROUND_TRIPS = [0.002, 0.03, 0.1, 0.15]
SOURCE = """
import os, random, sys, pinfold
from concurrent.futures import ThreadPoolExecutor
app = pinfold.App("/submits")

async def run(order):
    os.write(1, f"ran {order} {pinfold.current_task().id}\\n".encode())
    if random.random() < 0.3:
        raise pinfold.GiveBack()

tasks = [
    app.task(name=f"task{index}", key=key, keep_result=keep)(run)
    for index, (key, keep) in enumerate(
        (key, keep) for key in (None, lambda order: order) for keep in (3600, False)
    )
]

def submit(number):
    order = f"{sys.argv[1]}-{number}"
    try:
        outcome = tasks[number % 4].submit(order).id
    except pinfold.Error as error:
        outcome = error.outcome
    os.write(1, f"{order} {outcome}\\n".encode())

if __name__ == "__main__":
    with ThreadPoolExecutor(32) as pool:
        list(pool.map(submit, range(int(sys.argv[2]))))
    app.close()
"""


@pytest.mark.extended
def test_each_submit_has_one_job_while_connections_are_cut(tmp_path: Path) -> None:
    count = int(os.environ.get("PINFOLD_SUBMITS", "400")) // len(ROUND_TRIPS)
    (tmp_path / "tasks.py").write_text(SOURCE)
    with ExitStack() as stack:
        server = stack.enter_context(pinfold.Server())
        supervisor = stack.enter_context(supervise(tmp_path, server.address, "-p", "1", "-c", "16"))
        submitters = []
        for name, round_trip in enumerate(ROUND_TRIPS):
            hosts, _ = stack.enter_context(relay(server.address, round_trip / 2, lifetime=1))
            output = stack.enter_context((tmp_path / f"outcomes-{name}").open("w"))
            command = [sys.executable, "tasks.py", str(name), str(count)]
            environment = os.environ | {"PINFOLD_HOSTS": hosts}
            submitters.append(
                subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=output)
            )
            stack.callback(submitters[-1].kill)
        assert [submitter.wait() for submitter in submitters] == [0] * len(ROUND_TRIPS)
        queue = pinfold.TaskQueue(stack.enter_context(pinfold.Client(server.address)), "/submits")
        # A task with the lowest priority finishes after most of the others.
        while (counts := queue.counts()).waiting or counts.assigned:
            queue.result(queue.submit_json({"args": ["last"]}, name="task0", priority=-1))
        assert supervisor.stop() == 0

    jobs = defaultdict(set)
    for order, job in supervisor.find(r"ran (\S+) (t-\d+)"):
        jobs[order].add(job)
    lines = [line for path in tmp_path.glob("outcomes-*") for line in path.read_text().splitlines()]
    outcomes = dict(line.split() for line in lines)
    assert len(outcomes) == count * len(ROUND_TRIPS)
    for order, outcome in outcomes.items():
        if outcome == "maybe_applied":
            assert len(jobs[order]) <= 1, order
        else:
            assert jobs[order] == ({outcome} if outcome.startswith("t-") else set()), order
    failed = sum(not outcome.startswith("t-") for outcome in outcomes.values())
    print(f"{len(outcomes)} submits, of which {failed} failed")
    assert failed < len(outcomes) / 2
