"""Submits two jobs, waits for their results and inspects the one that fails."""

import os

import pinfold

with pinfold.Client(os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")) as client:
    queue = pinfold.TaskQueue(client, "/pictures")
    large = queue.submit_json({"width": 800, "height": 600}, name="halve", max_attempts=5)
    small = queue.submit_json({"width": 1, "height": 1}, name="halve")

    print("large:", queue.result_json(large, timeout=30))
    try:
        queue.result_json(small, timeout=30)
    except pinfold.TaskFailedError as error:
        print("small:", error)
    for letter in queue.dead_letters():
        print("dead letter:", letter.payload.decode(), letter.reason)
        queue.forget(letter.task)  # Or keep it for `pinfold queue retry`.
