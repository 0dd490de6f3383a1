"""Tests applications whose worker runs in the test's process."""

from __future__ import annotations

import asyncio
import pickle
import queue
import runpy
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

import pytest
import sample_tasks
from polling import wait_until
from sample_tasks import Price

import pinfold

T = TypeVar("T")
EXAMPLE = Path(__file__).parents[3] / "examples/app"


@pytest.fixture
def app(hosts: str) -> Iterator[pinfold.App]:
    app = pinfold.App("/shop", hosts)
    yield app
    app.close()


def despite_load(result: Callable[[], T]) -> T:
    """Calls `result` again if a busy machine has kept it from reading the job's state in time.

    test_callers.py tests the limit on that read.
    """
    while True:
        try:
            return result()
        except TimeoutError as error:
            if not str(error).endswith(("no server responds", "did not arrive in time")):
                raise


def add(x: int, y: int = 10) -> int:
    return x + y


def test_fixture_runs_an_application(pinfold_worker: Callable[[pinfold.App], object]) -> None:
    pinfold_worker(sample_tasks.app)
    job = sample_tasks.double_twice.submit(Price(Decimal("1.5")))
    assert job.result() == sample_tasks.double_twice.job(job.id).result(0) == Price(Decimal(6))
    assert sample_tasks.app.job(job.id).result() == {"amount": "6.0"}
    assert (job.status().state, job.progress(), job.cancel()) == ("done", None, False)
    job = sample_tasks.describe.submit()
    job_id, name, attempt, token, _ = job.result()
    assert (job_id, name, attempt) == (job.id, "describe", 1)
    assert token > 0
    with pytest.raises(pinfold.JobFailedError, match="SystemExit: 4"):
        sample_tasks.exit_in_subtask.options(max_attempts=1).submit().result()


def test_fixture_example(monkeypatch: pytest.MonkeyPatch, pinfold_worker: Any) -> None:
    monkeypatch.syspath_prepend(EXAMPLE)
    runpy.run_path(str(EXAMPLE / "test_tasks.py"))["test_add"](pinfold_worker)
    del sys.modules["tasks"]


def test_direct_call_needs_no_server_and_has_no_current_task() -> None:
    assert sample_tasks.double(Price(Decimal(1))) == Price(Decimal(2))
    with pytest.raises(RuntimeError, match=r"current_task\(\) only works while a worker runs"):
        sample_tasks.describe()


def test_failure_has_the_remote_reason_and_traceback(app: pinfold.App) -> None:
    @app.task(max_attempts=2, initial_backoff=0)
    def divide(x: int) -> float:
        return x / 0

    with app.worker(), pytest.raises(pinfold.TaskFailedError) as raised:
        (job := divide.submit(1)).result()
    error = raised.value
    assert str(error) == f"job {job.id} of task divide failed in attempt 2: {error.reason}"
    assert (error.cause, error.reason) == ("failed", "ZeroDivisionError: division by zero")
    assert "return x / 0" in error.trace
    assert "return x / 0" in str(error.__cause__)
    assert job.status().attempt == 2


def test_retry_replaces_the_backoff(app: pinfold.App) -> None:
    @app.task(initial_backoff=timedelta(hours=1))
    def flaky() -> None:
        raise pinfold.Retry(0.01 if pinfold.current_task().attempt == 1 else 3600, "busy")

    with app.worker():
        job = flaky.submit()
        wait_until(lambda: job.status().attempt == 3)
        with pytest.raises(TimeoutError, match=r"not due yet.*attempt failed: Retry: busy"):
            despite_load(partial(job.result, timeout=0))


def test_reason_of_a_cancellation_can_be_none(app: pinfold.App) -> None:
    job = app.remote("absent").submit()
    assert job.cancel(None)
    assert job.info().state == "cancelled"


def test_plain_worker_accepts_retry(hosts: str) -> None:
    def handle(assignment: pinfold.Assignment) -> bytes:
        if assignment.attempt == 1:
            raise pinfold.Retry(0)
        return b"second"

    with pinfold.Client(hosts) as client, pinfold.Master(client, "/q"):
        with pinfold.Worker(client, "/q", handler=handle):
            tasks = pinfold.TaskQueue(client, "/q")
            assert tasks.result(tasks.submit(b"", initial_backoff_ms=10**7)).result == b"second"


def test_handlers_report_progress_and_see_cancellation(app: pinfold.App) -> None:
    seen: queue.SimpleQueue[object] = queue.SimpleQueue()

    @app.task
    def blocking() -> None:
        task = pinfold.current_task()
        task.report({"step": 2})
        seen.put(task.wait_cancelled())

    @app.task
    async def suspended() -> None:
        for step in (1, 2):
            pinfold.current_task().report({"step": step})
        try:
            await asyncio.Event().wait()
        finally:
            seen.put(pinfold.current_task().is_cancelled)

    with app.worker():
        for job in (blocking.submit(), suspended.submit()):
            assert wait_until(job.progress) == {"step": 2}
            with pytest.raises(TimeoutError, match="attempt 1 is running on worker"):
                despite_load(partial(job.result, timeout=0))
            assert job.cancel("enough")
            assert seen.get() is True
            with pytest.raises(pinfold.JobFailedError, match="was cancelled: enough"):
                job.result()


def test_timeout_says_why_the_job_is_waiting(app: pinfold.App) -> None:
    job = app.remote("subtract").submit(1, 2)
    with pytest.raises(pinfold.CallTimeoutError, match=r"0\.01 s: no worker is registered"):
        despite_load(partial(job.result, timeout=0.01))
    app.task(add)
    with app.worker(), pytest.raises(TimeoutError, match="no worker has the task subtract"):
        despite_load(lambda: asyncio.run(job.result_async(timeout=0.01)))


def test_results_expire(hosts: str) -> None:
    app = pinfold.App("/shop", hosts, keep_results=0.05)
    task = app.task(add)
    with app.worker(), pytest.raises(pinfold.NoNodeError, match="its result has expired"):
        job = task.submit(1)
        wait_until(lambda: not job.status())
    app.close()


def test_mismatched_remote_call_fails_after_one_attempt(app: pinfold.App) -> None:
    app.task(add)
    with app.worker(), pytest.raises(pinfold.JobFailedError, match="argument y must be int"):
        (job := app.remote("add").submit(1, y="2")).result()
    assert job.status().attempt == 1


def test_task_is_pickled_by_name() -> None:
    task = sample_tasks.double
    assert pickle.loads(pickle.dumps(task)) is task
    assert task.options(priority=1) is not task


def test_invalid_definitions_and_calls_fail_without_a_server() -> None:
    app = pinfold.App("/shop", "not a host list")
    task = app.task(add)
    mistakes: list[tuple[Callable[[], Any], str]] = [
        (lambda: app.task(add), r"task add is already defined at .*test_app\.py:\d+"),
        (lambda: app.task("name"), "to set a name, pass name='name'"),
        (lambda: app.task(lambda: None), "has no name"),
        (lambda: app.task(name="b", retries=1)(add), "task b has no option 'retries'; valid"),
        (lambda: task.options(time_limit="1m"), "time_limit must be a number of seconds"),
        (lambda: task.options(delay=-1), "task add: delay is -1 seconds"),
        (lambda: task.options(not_before=datetime(2030, 1, 1)), "not_before has no time zone"),
        (lambda: task.options(max_starts=1), "max_starts and period must be set together"),
        (lambda: task.schedule(), "exactly one of cron= and every="),
        (lambda: task.submit(), r"task add\(x, y=10\): missing a required argument: 'x'"),
        (lambda: task.submit(1, object()), "task add: argument y must be int"),
        (lambda: task.submit_many([(1,), 2]), "takes a tuple of arguments for each call, not 2"),
        (lambda: pinfold.App("shop"), "invalid root 'shop'"),
        (lambda: pinfold.App("/shop", host="a"), "App has no option 'host'"),
        (lambda: pinfold.App("/shop", ["a:1"]), "hosts must be a str"),
        (lambda: pinfold.App("/shop", session_timeout_ms=5e3), "session_timeout_ms must be an int"),
        (lambda: pinfold.App("/shop", auth=[("digest", "a:b")]), r"\(str, bytes\) pairs"),
        (lambda: pinfold.App("/shop").work(), "has no tasks"),
    ]
    for mistake, message in mistakes:
        with pytest.raises((TypeError, ValueError), match=message):
            mistake()


def test_options_apply_to_one_call_and_keys_come_from_arguments(app: pinfold.App) -> None:
    task = app.task(key=lambda x, y: f"{x}+{y}")(add)
    delayed = task.options(delay=3600).submit(1)
    assert task.submit(x=1, y=10).id == delayed.id
    assert app.remote("other", key="1+10").submit().id != delayed.id
    assert "not due yet" in delayed.status().waits_for
    limited = task.options(limit_key=lambda x, y: x % 2, max_running=1)
    with app.worker():
        jobs = limited.submit_many([(x, 0) for x in range(6)])
        assert [job.result() for job in jobs] == list(range(6))
    assert task.submit(3, 0).id == jobs[3].id


def test_worker_stores_and_removes_declared_schedules(app: pinfold.App, hosts: str) -> None:
    ticks: queue.SimpleQueue[Decimal] = queue.SimpleQueue()

    def tick(amount: Decimal) -> None:
        ticks.put(amount)

    app.task(tick).schedule(every=0.1, args=(Decimal("0.5"),))
    with app.worker():
        assert ticks.get() == Decimal("0.5")
    next_version = pinfold.App("/shop", hosts)
    next_version.task(tick).schedule("yearly", cron="@yearly", kwargs={"amount": Decimal(1)})
    with next_version.worker(), pinfold.Client(hosts) as client:
        assert [it.name for it in pinfold.Schedules(client, "/shop").list()] == ["yearly"]


def test_event_loops_share_the_application(app: pinfold.App) -> None:
    task = app.task(add)

    async def total(y: int) -> int:
        jobs = [await task.submit_async(0, y), *await task.submit_many_async([(1, y), (2, y)])]
        return sum(await asyncio.gather(*(job.result_async() for job in jobs)))

    with app.worker(), ThreadPoolExecutor(3) as threads:
        assert list(threads.map(lambda y: asyncio.run(total(y)), range(6))) == [*range(3, 19, 3)]


async def test_async_worker_uses_the_callers_loop(app: pinfold.App) -> None:
    started, released = asyncio.Event(), asyncio.Event()

    @app.task
    async def wait() -> str:
        started.set()
        return str(await released.wait())

    async with app.worker():
        job = await wait.submit_async()
        waiting = asyncio.ensure_future(job.result_async())
        await started.wait()
        waiting.cancel()
        assert (await job.status_async()).state == "assigned"
        released.set()
        assert await job.result_async() == "True"


def test_application_survives_session_expiry(pinfold_server: pinfold.Server) -> None:
    app = pinfold.App("/shop", pinfold_server.address)
    task = app.task(add)
    job = task.submit(1)
    for use in (job.status, job.progress, lambda: task.options(key="k").submit(2), job.cancel):
        pinfold_server.expire_session(wait_until(lambda: app._connection.client().session_id))
        use()
    with app.worker():
        assert task.submit(3).result() == 13
    app.close()


def test_credentials_come_from_the_environment(
    hosts: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    with pinfold.Client(hosts, auth=[("digest", b"ann:secret")]) as client:
        client.create("/private", acl=pinfold.CREATOR_ACL)
    monkeypatch.setenv("PINFOLD_HOSTS", hosts)
    app = pinfold.App("/private")
    with pytest.raises(pinfold.NoAuthError):
        app.remote("add").submit()
    app.close()
    (tmp_path / "auth").write_text("digest:ann:secret\n")
    monkeypatch.setenv("PINFOLD_AUTH", f"digest:bob:other\n@{tmp_path / 'auth'}")
    assert app.remote("add").submit().status().state == "waiting"
    app.close()


def test_default_acl_comes_from_the_environment(
    hosts: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    app = pinfold.App("/team", hosts=hosts)
    monkeypatch.setenv("PINFOLD_DEFAULT_ACL", "ip:127.0.0.1:cdrw,world:anyone")
    with pytest.raises(pinfold.InvalidArgumentError, match="PINFOLD_DEFAULT_ACL"):
        app.remote("add").submit()
    monkeypatch.setenv("PINFOLD_DEFAULT_ACL", "ip:127.0.0.1:cdrw,world:anyone:r")
    job = app.remote("add").submit()
    app.close()
    with pinfold.Client(hosts) as client:
        acl = client.get_acl(f"/team/tasks/{job.id}").acl
    assert acl == [(15, "ip", "127.0.0.1"), (1, "world", "anyone")]


def test_work_runs_until_sigterm(hosts: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PINFOLD_HOSTS", hosts)
    command = [sys.executable, "-B", "-c", "from sample_tasks import app; app.work()"]
    with subprocess.Popen(command, cwd=Path(__file__).parent) as worker:
        try:
            assert sample_tasks.start_processes.submit().result() == [7, -15, -15]
        finally:
            worker.terminate()
            sample_tasks.app.close()
    assert worker.returncode == 0
