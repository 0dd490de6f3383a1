"""Runs a worker until Ctrl-C or SIGTERM. You can run any number of copies, on any machines."""

import os

import pinfold

hosts = os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")
with pinfold.Client(hosts) as client, pinfold.Master(client, "/pictures", keep_results_ms=60_000):
    worker = pinfold.Worker(client, "/pictures", capacity=4)

    @worker.json_task(name="halve")
    def halve(picture: dict[str, int]) -> dict[str, int]:
        if picture["width"] < 2:
            raise pinfold.Fatal("too small")  # Retrying would not help.
        return {"width": picture["width"] // 2, "height": picture["height"] // 2}

    with worker:
        print("ready", flush=True)
        worker.run()  # After a signal, running jobs get a grace period to finish.
