"""Finishes the App at /fair of a stored archive. Arguments: the hosts and the results as JSON.

The task `serve` is paused, and its fairness key is the customer. Customer "a" submitted 20 jobs
before "b" submitted two. The job of "c" was cancelled and retried while its handler was running.
"""

import json
import sys
import time
from contextlib import closing

import pinfold

hosts = sys.argv[1]
expected: dict[str, int] = json.loads(sys.argv[2])
app = pinfold.App("/fair", hosts, keep_results=None)
customers: list[str] = []


@app.task(name="serve")
def serve(customer: str, number: int) -> int:
    """Records whose turn it is."""
    customers.append(customer)
    return number


with closing(app), pinfold.Client(hosts) as client:
    # The order is defined only for one slot, so the stored worker's session must expire first.
    while client.get_children("/fair/workers"):
        time.sleep(0.05)
    with app.worker(concurrency=1):
        serve.resume()
        results = {job: serve.job(job).result() for job in expected}
assert results == expected, results
assert sorted(customers) == ["a"] * 20 + ["b"] * 2 + ["c"], customers
assert "b" not in customers[10:], f"the jobs of b waited for those of a: {customers}"
