"""The Python member of the outages scenario. See ../src/outages/partitions.rs for the protocol."""

import logging
import os
import sys
import time

import pinfold

ITEMS = [f"p{number}" for number in range(64)]
STEP_S = 0.4
HOSTS, MEMBER, LEDGER_PATH = sys.argv[1:]
LEDGER = os.open(LEDGER_PATH, os.O_WRONLY | os.O_APPEND)


def record(event: str, item: str, token: int, time_ns: int) -> None:
    os.write(LEDGER, f"{event} {item} {MEMBER} {token} {time_ns}\n".encode())


def work(item: str, hold: pinfold.Hold) -> None:
    path = f"/checkpoints/{item}"
    try:
        checkpoint = int(client.get(path).data or b"0")
        while True:
            began_ns = time.monotonic_ns()
            if not hold.held:
                return
            record("step", item, hold.token, began_ns)
            time.sleep(STEP_S)
            checkpoint += 1
            hold.write([pinfold.MultiOp.set(path, b"%d" % checkpoint)])
    finally:
        record("end", item, hold.token, time.monotonic_ns())


logging.basicConfig(format="%(asctime)s %(message)s")
with pinfold.Client(HOSTS, renew_session=True) as client:
    pinfold.partitioner(client, "/shards", MEMBER, ITEMS, even=True).run(work, stop_on_signals=True)
