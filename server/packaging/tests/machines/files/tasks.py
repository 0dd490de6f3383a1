"""The application of the guests' workers. The job `charge` ends in the middle of a shutdown."""

import getpass
import time

import pinfold

LAST_STEP_SECONDS = 5
"""Longer than a server takes to stop, and shorter than a worker's default grace period."""
LEAK_STEP_BYTES = 16 << 20

app = pinfold.App("/shop")


@app.task(max_attempts=1)
def charge() -> str:
    """Returns the name of the worker's user. A second run fails, because `/started` exists."""
    with pinfold.Client.from_env() as client:
        client.create("/started")
        while not client.exists("/stopping"):
            time.sleep(0.2)

    time.sleep(LAST_STEP_SECONDS)
    return getpass.getuser()


@app.task(max_attempts=1)
def leak() -> None:
    """Allocates memory until its process is killed."""
    blocks = []
    while True:
        blocks.append(b"x" * LEAK_STEP_BYTES)
        time.sleep(0.05)
