"""Measures an App under `pinfold work`, both with default settings. CONCURRENCY is ignored."""

import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import backlog
from values import CASE, handle_text

import pinfold

IS_TEXT = bool(os.environ.get("BENCH_AS_TEXT"))
handler = handle_text if IS_TEXT else CASE.handler

# `pinfold work` imports this module, and reads the queue's root from its environment.
app = pinfold.App(os.environ.get("QUEUE_ROOT", "/unused"))
app.task(handler)


class PinfoldQueue:
    """A queue whose worker is suspended until the drain, so that its start does not count."""

    def __init__(self, client: pinfold.Client, name: str) -> None:
        self._client, self._app = client, pinfold.App(f"/{name}")
        self._task = self._app.task(handler)
        self._running = ExitStack()
        self._running.callback(self._app.close)
        source = Path(__file__)
        command = [os.environ["PINFOLD_PROGRAM"], "work", source.stem, f"--python={sys.executable}"]
        environment = {**os.environ, "QUEUE_ROOT": self._app.root}
        self._supervisor = subprocess.Popen(command, cwd=source.parent, env=environment)
        self._running.enter_context(self._supervisor)
        self._running.callback(self._supervisor.terminate)
        self._running.callback(self._supervisor.send_signal, signal.SIGCONT)
        self.results(self.submit(CASE.create(1, 1)))
        self._supervisor.send_signal(signal.SIGSTOP)

    def submit(self, payloads: list[Any]) -> list[str]:
        calls = [(CASE.dump(payload) if IS_TEXT else payload,) for payload in payloads]
        return [job.id for job in self._task.submit_many(calls)]

    def drain(self, count: int) -> None:
        def stored() -> int:
            # `app.counts()` reads the waiting jobs, which would slow down the drain.
            results = self._client.exists(f"{self._app.root}/results")
            return results.num_children if results else 0

        self._supervisor.send_signal(signal.SIGCONT)
        backlog.wait_for_results(stored, 1 + count)

    def results(self, ids: list[str]) -> list[str]:
        return [str(self._app.job(job).result()) for job in ids]

    def close(self) -> None:
        self._running.close()


def main() -> None:
    args = backlog.parse_arguments()
    # Like the other systems' workers, the supervisor logs only errors.
    os.environ.update(PINFOLD_HOSTS=args.address, PINFOLD_LOG="error")
    with pinfold.Client(args.address) as client:
        report = backlog.measure(args, lambda name: PinfoldQueue(client, name))
    print(json.dumps({"durability": "fsync before every reply", **report}))


if __name__ == "__main__":
    main()
