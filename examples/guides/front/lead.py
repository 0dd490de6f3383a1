import os
import time

import pinfold


def lead(term: pinfold.Term) -> None:
    while term.held:  # turns false before another process can be elected
        print("leading with fencing token", term.token, flush=True)
        time.sleep(0.5)  # one step of the leader's work


hosts = os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")
with pinfold.Client(hosts, renew_session=True) as client:
    pinfold.LeaderElection(client, "/master").run(lead, stop_on_signals=True)
