"""Measures workflows of WINDOW jobs under `pinfold work` with four processes.

The variable WORKFLOW selects the shape: `fan-in`, `chain` or `independent`.
"""

import os
import subprocess
import sys
from pathlib import Path

from recorder import Recorder

import pinfold

app = pinfold.App("/workflow-bench")


@app.task
def upper(payload: str) -> str:
    return payload.upper()


@app.task
def combine(parts: list[str], count: int) -> str:
    return parts[-1] if len(parts) == count else ""


def fan_in(payload: str, count: int) -> str:
    parts = upper.submit_many([(payload,)] * count)
    return combine.submit([part.output for part in parts], count).result()


def chain(payload: str, count: int) -> str:
    job = upper.submit(payload)
    for _ in range(count - 1):
        job = upper.submit(job.output)
    return job.result()


def independent(payload: str, count: int) -> str:
    # Reading every result would slow down this baseline.
    last = upper.submit_many([(payload,)] * count)[-1].result()
    with pinfold.Client(os.environ["PINFOLD_HOSTS"]) as client:
        pinfold.TaskQueue(client, app.root).drain()
    return last


def main() -> None:
    recorder, source = Recorder(), Path(__file__)
    run = {"fan-in": fan_in, "chain": chain, "independent": independent}[os.environ["WORKFLOW"]]
    # Like the Celery worker, the supervisor logs only errors.
    os.environ.update(PINFOLD_HOSTS=recorder.address, PINFOLD_LOG="error")
    options = ["--processes=4", f"--python={sys.executable}"]
    command = [os.environ["PINFOLD_PROGRAM"], "work", source.stem, *options]
    with subprocess.Popen(command, cwd=source.parent) as supervisor:
        try:
            while recorder.goes_on():
                result = run(recorder.payload.decode(), recorder.window).encode()
                for _ in range(recorder.window):
                    recorder.count(result)
        finally:
            supervisor.terminate()


if __name__ == "__main__":
    main()
