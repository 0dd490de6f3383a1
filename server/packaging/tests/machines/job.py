"""Starts the jobs of files/tasks.py in a guest, and reads their results."""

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


def finish(guest: Guest, job_id: str) -> str:
    """Lets the job take its last step, and returns its result."""
    guest.run(ANNOUNCE_STOP)
    return result(guest, job_id)


def run(guest: Guest) -> str:
    """Runs the job to its end without a shutdown, and returns its result."""
    return finish(guest, start(guest))


def reset(guest: Guest) -> None:
    """Deletes the znodes of an earlier job, so that another one can run."""
    for name in {"started", "stopping"} & set(guest.run("pinfold ls /").split()):
        guest.run(f"pinfold delete /{name}")


def leak(guest: Guest) -> str:
    """Runs the job that allocates memory without end, and returns its error."""
    attempt = guest.attempt(printing(f"tasks.leak.submit().result(timeout={GUEST_PATIENCE})"))
    assert attempt.status != 0, attempt.output
    return attempt.errors.splitlines()[-1]


def evaluate(guest: Guest, expression: str) -> str:
    return guest.run(printing(expression))


def printing(expression: str) -> str:
    return f'cd /srv/shop && venv/bin/python -c "import tasks; print({expression})"'
