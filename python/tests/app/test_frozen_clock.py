"""Tests dates as arguments under freezegun, which replaces their classes in every module."""

from __future__ import annotations

import subprocess
import sys

import pytest

PROGRAM = """
from __future__ import annotations
import sys
from contextlib import nullcontext
from dataclasses import dataclass
from datetime import date, datetime

import pinfold.testing, pytest
from freezegun import freeze_time

app = pinfold.App("/reminders")

@dataclass
class Reminder:
    at: datetime | None

@app.task
def ping() -> None: ...

@app.task
def remind(at: datetime, day: date, reminder: Reminder) -> tuple[datetime, date]:
    assert reminder.at == at
    return at, day

@app.task
def echo(value):
    return value

def check():
    now, today = datetime.now(), date.today()
    result = remind.submit(now, today, Reminder(now)).result()
    assert result == (now, today)
    assert tuple(map(type, result)) == (datetime, date)
    assert echo.submit([now, today]).result() == [now, today]
    with pytest.raises(TypeError):
        remind.submit(now, now, Reminder(now))

with pinfold.testing.eager(app):
    # The first submit imports the codecs.
    with freeze_time("2026-01-01") if "import" in sys.argv else nullcontext():
        ping.submit()
    # The task's first submit evaluates its annotations.
    with freeze_time("2026-01-01") if "annotations" in sys.argv else nullcontext():
        check()
    check()
    with freeze_time("2026-01-01"):
        check()
"""


@pytest.mark.parametrize("frozen", ["import", "annotations", "import annotations"])
@pytest.mark.extended_except("import annotations")
def test_dates_arrive_during_and_after_a_frozen_test(frozen: str) -> None:
    subprocess.run([sys.executable, "-c", PROGRAM, *frozen.split()], check=True, timeout=60)
