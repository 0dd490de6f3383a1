"""Updates a report while it holds a lock."""

import os

import pinfold

with pinfold.Client(os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")) as client:
    pinfold.ensure_path(client, "/report")
    # [readme
    with pinfold.Lock(client, "/locks/report").hold(timeout=30) as hold:
        hold.write([pinfold.MultiOp.set("/report", b"final")])  # fails if the lock is lost
    # readme]
    print("report:", (client.get("/report").data or b"").decode())
