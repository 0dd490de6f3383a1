"""Measures Celery's chord or chain of WINDOW tasks, on a prefork pool of four processes.

The variable WORKFLOW selects the shape: `fan-in` or `chain`.
"""

import os
import subprocess
import sys
import time
from pathlib import Path

import celery
import celery.states
from recorder import Recorder

POLL_SECONDS = 0.01

# The worker imports this module, and reads the server's address from its environment.
app = celery.Celery("workflow_celery")


@app.task(name="upper")
def upper(payload: str) -> str:
    return payload.upper()


@app.task(name="combine")
def combine(parts: list[str], count: int) -> str:
    return parts[-1] if len(parts) == count else ""


def fan_in(payload: str, count: int) -> str:
    return result_of(celery.chord([upper.s(payload) for _ in range(count)])(combine.s(count)).id)


def chain(payload: str, count: int) -> str:
    return result_of(celery.chain(upper.s(payload), *(upper.s() for _ in range(count - 1)))().id)


def result_of(task: str) -> str:
    """Polls for one result. `get` also follows all earlier tasks, which takes minutes."""
    while (meta := app.backend.get_task_meta(task))["status"] not in celery.states.READY_STATES:
        time.sleep(POLL_SECONDS)
    return meta["result"]


def main() -> None:
    recorder, source = Recorder(), Path(__file__)
    run = {"fan-in": fan_in, "chain": chain}[os.environ["WORKFLOW"]]
    # Celery's client follows the links of a chain recursively.
    sys.setrecursionlimit(20 * recorder.window + 1000)
    broker, results = (f"redis://{recorder.address}/{database}" for database in range(2))
    app.conf.update(broker_url=broker, result_backend=results)
    command = [sys.executable, "-m", "celery", "--quiet", f"--app={source.stem}", "worker"]
    command += ["--concurrency=4", "--prefetch-multiplier=100", "--loglevel=ERROR"]
    command += ["--without-gossip", "--without-mingle", "--without-heartbeat"]
    environment = {**os.environ, "CELERY_BROKER_URL": broker, "CELERY_RESULT_BACKEND": results}
    with subprocess.Popen(command, cwd=source.parent, env=environment, stdout=sys.stderr) as worker:
        try:
            while recorder.goes_on():
                result = run(recorder.payload.decode(), recorder.window).encode()
                for _ in range(recorder.window):
                    recorder.count(result)
        finally:
            worker.terminate()


if __name__ == "__main__":
    main()
