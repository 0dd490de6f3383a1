"""Submits each task of store.py, with a worker in the same process."""

import os
from fractions import Fraction

from store import (
    app,
    audit_log,
    build_invoice,
    charge,
    count_words,
    halve,
    notify,
    pricing,
    send_mail,
    total,
)

import pinfold

with app.worker(), pricing.worker():
    # [readme submit
    job = total.submit([20, 22])  # returns once the job is stored
    print(job.result(timeout=30))  # 42
    print(total.job(job.id).result(timeout=30))  # the same job, from any process

    total.options(delay=3600, priority=5).submit([1, 2])  # options for one job
    jobs = total.submit_many([([1, 2],), ([3, 4],)])
    # readme]
    print(*(job.result(timeout=30) for job in jobs))

    # [readme failed
    try:
        charge.submit("stolen").result(timeout=30)
    except pinfold.JobFailedError as error:
        print(error.cause, "because", error.reason)
    # readme]
    print(charge.submit("busy").result(timeout=30))

    # [readme backlog
    try:
        total.options(max_waiting=1).submit([1, 2])
    except pinfold.QueueFullError:
        print("try again later")
    # readme]

    print(count_words.submit(["one two", "three"]).result(timeout=30))
    print(build_invoice.submit("ann").result(timeout=30))
    print(send_mail.submit("ann@example.com").result(timeout=30))
    print(app.remote("add_vat").submit(100).result(timeout=30))
    print(halve.submit(Fraction(1, 3)).result(timeout=30))
    with pinfold.Client(os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")) as client:
        print(app.job(pinfold.Schedules(client, "/store").run("clean_up")).result(timeout=30))

    notify.submit("shop.example").result(timeout=30)
    print(audit_log[-1])

    # [readme add-schedule
    app.add_schedule("invoice-ann", build_invoice, cron="0 6 1 * *", args=("ann",))
    print([schedule.name for schedule in app.schedules()])
    app.remove_schedule("invoice-ann")
    # readme]
