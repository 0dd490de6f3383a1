"""Tests which jobs the cancellation of a workflow stops, and what becomes of their keys."""

from __future__ import annotations

import threading
from datetime import timedelta
from typing import Any

import pytest
from job_fixtures import Mode, app, echo, failure, running
from polling import wait_until

import pinfold

__all__ = ["app", "running"]

AnyJob = pinfold.Job[Any]


def states(*jobs: AnyJob) -> list[str]:
    return [job.info().state for job in jobs]


def cancel_own_workflow(app: pinfold.App) -> None:
    """Cancels the calling handler's workflow, so that the eager mode can do that too."""
    assert app.job(pinfold.current_task().id).cancel(workflow=True)


def test_running_handler_loses_only_its_own_parts(
    app: pinfold.App, running: Mode, caplog: pytest.LogCaptureFixture
) -> None:
    absent, jobs, refusals = app.remote("absent"), {}, []

    @app.task(submit_once=True)
    def release() -> None:
        jobs["part"] = absent.submit("part")
        jobs["found"] = absent.options(key="found").submit()
        jobs["debounced"] = absent.options(key="edit", replace=True).submit()
        jobs["detached"] = absent.options(detached=True).submit("began")
        cancel_own_workflow(app)
        jobs["late"] = absent.options(detached=True).submit("ended")
        for _ in range(2):
            try:
                absent.submit("refused")
            except pinfold.ClaimLostError as error:
                refusals.append(str(error))

    with running(app):
        absent.options(key="found").submit()
        job = release.submit()
        wait_until(lambda: len(refusals) == 2)
        assert states(job, jobs.pop("part")) == ["cancelled"] * 2
        assert states(*jobs.values()) == ["waiting"] * 4
        assert "detached" in refusals[0]
    assert caplog.text.count("give the option detached") <= 1


def test_returned_output_is_cancelled_although_it_is_late(app: pinfold.App, running: Mode) -> None:
    absent, jobs = app.remote("absent"), []

    @app.task
    def release(sees_cancellation: bool) -> Any:
        audit, part = absent.submit("audit"), absent.submit("part")
        jobs[:] = audit, part, absent.submit(part.output)
        cancel_own_workflow(app)
        if sees_cancellation:
            pinfold.current_task().wait_cancelled()
        return jobs[2].output

    with running(app):
        for sees_cancellation in (False, True):
            jobs.clear()
            release.submit(sees_cancellation)
            wait_until(lambda: states(*jobs) == ["waiting", "cancelled", "cancelled"])


@pytest.mark.extended
def test_first_submit_after_the_cancellation_is_refused(app: pinfold.App) -> None:
    started, cancelled, outcomes = threading.Event(), threading.Event(), []

    @app.task(submit_once=True)
    def release() -> None:
        started.set()
        cancelled.wait()
        for is_detached in (True, False):
            try:
                app.remote("absent").options(detached=is_detached).submit(is_detached)
                outcomes.append("submitted")
            except pinfold.ClaimLostError:
                outcomes.append("refused")

    with app.worker():
        job = release.submit()
        started.wait()
        job.cancel()
        assert not job.cancel(workflow=True)
        cancelled.set()
        wait_until(lambda: len(outcomes) == 2)
    assert outcomes == ["submitted", "refused"]


@pytest.mark.extended
def test_failed_handlers_lose_their_parts_at_any_depth(app: pinfold.App, running: Mode) -> None:
    parts: list[AnyJob] = []

    @app.task(submit_once=True, max_attempts=1)
    def step(depth: int) -> None:
        parts.append(step.submit(depth - 1) if depth else app.remote("absent").submit())
        raise ConnectionError

    with running(app):
        job = step.submit(2)
        wait_until(lambda: job.workflow().failed == 3)
        assert job.workflow().waiting == 1
        assert job.cancel(workflow=True)
        assert (job.workflow().waiting, job.workflow().cancelled) == (0, 1)


@pytest.mark.extended
def test_part_is_found_although_its_receipt_lacks_the_id(app: pinfold.App, hosts: str) -> None:
    parts = []

    @app.task(submit_once=True, max_attempts=1)
    def crash() -> None:
        parts.append(app.remote("absent").submit())
        raise ConnectionError

    with app.worker(), pinfold.Client(hosts) as client:
        failure(job := crash.submit())
        folder = f"{app.root}/receipts/{job.id}"
        [name], _ = client.get_children(folder)
        client.set(f"{folder}/{name}", b"")
        assert job.cancel(workflow=True)
    assert states(*parts) == ["cancelled"]


@pytest.mark.extended
def test_dependents_of_the_returned_output_do_not_protect_it(
    app: pinfold.App, running: Mode
) -> None:
    absent, jobs = app.remote("absent"), []

    @app.task
    def release() -> Any:
        jobs.append(part := absent.submit())
        jobs.append(last := absent.submit(part.output))
        jobs.append(absent.options(after=[last]).submit("notification"))
        return last.output

    with running(app):
        job = release.submit()
        wait_until(lambda: job.info().state == "blocked")
        assert job.cancel(workflow=True)
        wait_until(lambda: states(*jobs) == ["cancelled", "cancelled", "failed"])


@pytest.mark.extended
def test_part_of_another_running_handler_is_spared(app: pinfold.App, running: Mode) -> None:
    shared, seen = app.remote("absent").options(key="shared"), []

    @app.task(submit_once=True)
    def build(older: str) -> None:
        part = shared.submit()
        app.job(older).cancel(workflow=True)
        seen.extend(states(part))

    with running(app):
        build.submit(app.remote("absent").submit(shared.submit().output).id).result()
    assert seen == ["waiting"]


def test_cancelled_input_gives_up_its_key(app: pinfold.App, running: Mode) -> None:
    absent = app.remote("absent")
    app.task(echo)
    with running(app):
        for key, until, is_kept in [
            (None, None, False),
            ("a", "finished", False),
            ("b", None, True),
        ]:
            part = absent.options(key=f"part of {key}")
            first = part.submit()
            absent.options(key=key, key_until=until).submit(first.output).cancel(workflow=True)
            assert part.submit().existed == is_kept
            assert first.retry() == is_kept

        suppressed = absent.options(key="suppressed")
        root = absent.submit(suppressed.submit().output)
        suppressed.submit().cancel()
        root.cancel(workflow=True)
        assert suppressed.submit().existed


@pytest.mark.extended
@pytest.mark.parametrize("max_attempts", [1, 3])
def test_running_part_gives_up_its_key_unless_its_attempt_is_the_last(
    app: pinfold.App, max_attempts: int
) -> None:
    events, may_end = [], threading.Event()

    @app.task(key="part", max_attempts=max_attempts)
    def part() -> None:
        events.append("start")
        may_end.wait()
        events.append("end")

    with app.worker():
        root = app.remote("absent").submit(part.submit().output)
        wait_until(lambda: events)
        root.cancel(workflow=True)
        second = part.submit()
        assert second.existed == (max_attempts == 1)
        if not second.existed:
            assert "which had its key" in second.info().waits_for
        may_end.set()
        if not second.existed:
            second.result()
            assert events == ["start", "end"] * 2


@pytest.mark.extended
def test_retried_handler_submits_its_cancelled_parts_again(app: pinfold.App, running: Mode) -> None:
    part, seen = app.task(echo), []

    @app.task(submit_once=True, initial_backoff=0)
    def build() -> Any:
        seen.append(job := part.submit(7))
        if len(seen) == 1:
            cancel_own_workflow(app)
        elif len(seen) == 2:
            # The receipt now names the new part, and must survive the old one.
            assert seen[0].forget()
        if len(seen) < 3:
            raise ConnectionError
        return job.output

    with running(app):
        part.pause()
        job = build.submit()
        wait_until(lambda: seen and states(*seen) == ["cancelled"])
        assert job.retry()
        wait_until(lambda: len(seen) == 3)
        part.resume()
        assert job.result() == 7
    assert seen[0].id != seen[1].id == seen[2].id


@pytest.mark.extended
@pytest.mark.parametrize("is_part_first", [True, False])
def test_retrying_a_handler_and_its_part_leaves_one_part(
    app: pinfold.App, running: Mode, is_part_first: bool
) -> None:
    seen = []

    @app.task(submit_once=True, max_attempts=1)
    def build() -> None:
        seen.append(app.remote("absent").submit())
        raise ConnectionError

    with running(app):
        failure(job := build.submit())
        job.cancel(workflow=True)
        assert not is_part_first or seen[0].retry()
        assert job.retry()
        failure(job)
        assert not seen[0].retry()
        assert [info.id for info in app.jobs("waiting")] == [seen[1].id]


@pytest.mark.extended
@pytest.mark.parametrize("has_charged", [True, False])
def test_nested_handler_is_only_repeated_if_none_of_its_parts_has_started(
    app: pinfold.App, running: Mode, has_charged: bool
) -> None:
    charge, orders = app.task(echo), []

    @app.task(submit_once=True)
    def order() -> Any:
        charge.submit("card")
        return app.remote("absent").submit().output

    @app.task(submit_once=True, max_attempts=1)
    def batch() -> None:
        orders.append(order.submit() if has_charged else unpaid.submit())
        raise ConnectionError

    @app.task(submit_once=True)
    def unpaid() -> Any:
        return app.remote("absent").submit().output

    with running(app):
        failure(job := batch.submit())
        wait_until(lambda: states(*orders) == ["blocked"])
        assert job.cancel(workflow=True)
        assert job.retry()
        failure(job)
        assert (orders[0].id == orders[1].id) == has_charged


@pytest.mark.extended
@pytest.mark.parametrize("submit_once", [True, False])
def test_late_output_spares_the_job_of_another_caller(
    app: pinfold.App, running: Mode, submit_once: bool
) -> None:
    absent, outputs = app.remote("absent"), []

    @app.task(submit_once=submit_once)
    def page() -> Any:
        outputs.append(absent.submit(absent.options(key="thumbnail").submit().output))
        cancel_own_workflow(app)
        return outputs[0].output

    with running(app):
        shared = absent.options(key="thumbnail").submit()
        page.submit()
        wait_until(lambda: states(*outputs) == ["cancelled"])
    assert states(shared) == ["waiting"]


def test_job_that_has_never_started_keeps_its_due_time(app: pinfold.App, running: Mode) -> None:
    reminder = app.remote("absent").options(delay=timedelta(days=7))
    app.task(echo)
    with running(app):
        first = reminder.submit()
        second = reminder.options(after=[first]).submit()
        due_at = first.info().due_at
        first.cancel()
        failure(second)
        assert first.retry()
        assert (first.info().state, first.info().due_at) == ("delayed", due_at)
        assert second.info().due_at is not None
        assert first.run_now()
        assert first.info().state == "waiting"


@pytest.mark.extended
def test_start_deadline_counts_from_the_end_of_the_job_with_the_same_key(app: pinfold.App) -> None:
    started, may_end = threading.Event(), threading.Event()

    @app.task(key="page", replace=True)
    def render() -> None:
        started.set()
        may_end.wait()

    with app.worker():
        render.submit()
        started.wait()
        limited = render.options(schedule_to_start=0.5)
        latest = limited.submit()
        # This job has the same deadline, and is not held back by a key.
        assert failure(app.remote("absent", schedule_to_start=0.7).submit()).cause == "deadline"
        may_end.set()
        latest.result()

        started.clear()
        may_end.clear()
        render.submit()
        started.wait()
        unserved = limited.options(needs=["absent"]).submit()
        may_end.set()
        assert failure(unserved).cause == "deadline"


@pytest.mark.extended
def test_replaced_job_submits_no_failure_job(app: pinfold.App) -> None:
    @app.task(key="page", replace=True, initial_backoff=3600, on_failure="alert")
    def render(text: str) -> None:
        if text == "old":
            raise ConnectionError

    with app.worker():
        old = render.submit("old")
        wait_until(lambda: old.info().state == "delayed")
        new = render.submit("new")
        new.result()
        new.forget()
        old.run_now()
        assert failure(old).cause == "cancelled"
        assert app.jobs(task="alert") == []
