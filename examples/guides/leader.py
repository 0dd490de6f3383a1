"""A service that works only while it is the leader. Run several copies."""

import os
import time
from contextlib import suppress

import pinfold


def serve(client: pinfold.Client) -> None:
    # [readme election
    for term in pinfold.LeaderElection(client, "/guide/leader").terms():
        with term:
            print(f"leading with token {term.token}", flush=True)
            while term.held:  # false before another process can be elected
                time.sleep(0.1)  # Do the leader's work here, in short steps.
        print("lost leadership", flush=True)
    # readme]


hosts = os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")
with pinfold.Client(hosts) as client, suppress(KeyboardInterrupt):
    print(f"process {os.getpid()} is a candidate", flush=True)
    serve(client)
