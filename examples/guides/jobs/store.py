"""The tasks of a small store. The guides to background jobs show parts of this file."""

import math
import sqlite3
from collections.abc import Generator, Iterator
from fractions import Fraction

import pinfold

# [readme define
app = pinfold.App("/store")


@app.task(max_attempts=5, time_limit=60)
def total(prices: list[int]) -> int:
    return sum(prices)


# readme]
# [readme failures
@app.task(max_attempts=10, time_limit=30)
def charge(card: str) -> str:
    if card == "stolen":
        raise pinfold.Fatal("the card is blocked")  # no further attempt
    if card == "busy" and pinfold.current_task().attempt == 1:
        raise pinfold.Retry(0.2, "the bank is busy")  # again in 0.2 s
    return "paid"


# readme]
# [readme retry-on
@app.task(retry_on=(ConnectionError,), max_attempts=math.inf, time_limit=30)
def notify(url: str) -> str:
    return f"notified {url}"


# readme]
# [readme progress
@app.task(heartbeat=30)
def count_words(pages: list[str]) -> int:
    task, words = pinfold.current_task(), 0
    for number, page in enumerate(pages, 1):
        words += len(page.split())
        task.report(number / len(pages))  # raises if the job was cancelled
    return words


# readme]
# [readme fairness
@app.task(fairness_key=lambda customer: customer)
def import_product(customer: str) -> str:
    return f"imported for {customer}"
    # readme]


# [readme limits
@app.task(limit_key=lambda customer: customer, max_running=3)
def build_invoice(customer: str) -> str:
    return f"invoice for {customer}"


@app.task(limit_key="mail-api", max_starts=10, period=60)
def send_mail(address: str) -> str:
    return f"mail to {address}"


# readme]
# [readme schedule
@app.task
def clean_up(days: int) -> str:
    return f"deleted carts older than {days} days"


clean_up.schedule(cron="30 2 * * *", zone="Europe/Berlin", args=(30,))
# readme]


# [readme aliases
@app.task(aliases=["add_vat"])
def add_tax(cents: int) -> int:
    return cents * 120 // 100


# readme]
# [readme lifespan
connections: list[sqlite3.Connection] = []


@app.lifespan
def database() -> Iterator[None]:
    connections.append(sqlite3.connect(":memory:", check_same_thread=False))
    yield
    connections.pop().close()


# readme]
# [readme audit
audit_log: list[object] = []


@app.middleware
def audit(task: pinfold.RunningTask) -> Generator[None, object, None]:
    result = yield
    audit_log.append((task.name, task.args, task.kwargs, result))


# readme]
shipping_cost = app.remote("shipping_cost")


def quote(price: int, country: str) -> pinfold.Job[int]:
    return total.submit([price, shipping_cost.submit(country).output])


# [readme serializer
pricing = pinfold.App("/pricing", serializer={Fraction: (str, Fraction)})


@pricing.task
def halve(share: Fraction) -> Fraction:
    return share / 2


# readme]
