"""Measures `pinfold work` with four processes, from the submission of a task to its result."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

from recorder import Recorder

import pinfold

app = pinfold.App("/work-bench")


@app.task
def upper(payload: str) -> str:
    return payload.upper()


async def measure(recorder: Recorder) -> None:
    payload = recorder.payload.decode()

    async def run_task() -> str:
        job = await upper.submit_async(payload)
        return await job.result_async()

    while recorder.goes_on():
        for result in await asyncio.gather(*[run_task() for _ in range(recorder.window)]):
            recorder.count(result.encode())


def main() -> None:
    recorder, source = Recorder(), Path(__file__)
    # Like the Celery worker, the supervisor logs only errors.
    os.environ.update(PINFOLD_HOSTS=recorder.address, PINFOLD_LOG="error")
    options = ["--processes=4", f"--python={sys.executable}"]
    command = [os.environ["PINFOLD_PROGRAM"], "work", source.stem, *options]
    with subprocess.Popen(command, cwd=source.parent) as supervisor:
        try:
            asyncio.run(measure(recorder))
        finally:
            supervisor.terminate()


if __name__ == "__main__":
    main()
