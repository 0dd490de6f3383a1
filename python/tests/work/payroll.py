"""Workflows whose handlers record their side effects. A tenth of the payouts fail at first."""

from __future__ import annotations

from pathlib import Path

import pinfold

app = pinfold.App("/payroll", keep_results=5)

PARTS = 20


def record(effect: str) -> None:
    with Path("effects").open("a") as effects:
        effects.write(f"{effect}\n")


@app.task(max_attempts=1)
def pay(company: int, employee: int) -> int:
    if (company + employee) % 10 == 0 and not Path("bank-is-up").exists():
        raise ConnectionError("the bank is down")
    record(f"pay {company} {employee}")
    return 1


@app.task
def report(company: int, amounts: list[int]) -> int:
    record(f"report {company}")
    return sum(amounts)


@app.task
def payroll(company: int) -> int:
    record(f"payroll {company}")
    payouts = pay.submit_many([(company, employee) for employee in range(PARTS)])
    return report.submit(company, [payout.output for payout in payouts]).output
