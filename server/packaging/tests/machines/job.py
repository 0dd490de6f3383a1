"""Starts the job of files/tasks.py in a guest, and reads its result."""

from __future__ import annotations

from guest import GUEST_PATIENCE, Guest

ANNOUNCE_STOP = "pinfold create /stopping"
"""The command that lets the job take its last step. Begin the shutdown straight after it."""


def start(guest: Guest) -> str:
    """Submits the job, waits until it runs, and returns its ID."""
    job_id = evaluate(guest, "tasks.charge.submit().id")
    guest.wait_for("pinfold get /started")
    return job_id


def result(guest: Guest, job_id: str) -> str:
    """Returns the job's result. Fails unless the job ran once, and its result was stored."""
    return evaluate(guest, f"tasks.app.job('{job_id}').result(timeout={GUEST_PATIENCE})")


def run(guest: Guest) -> str:
    """Runs the job to its end without a shutdown, and returns its result."""
    job_id = start(guest)
    guest.run(ANNOUNCE_STOP)
    return result(guest, job_id)


def evaluate(guest: Guest, expression: str) -> str:
    return guest.run(f'cd /srv/shop && venv/bin/python -c "import tasks; print({expression})"')
