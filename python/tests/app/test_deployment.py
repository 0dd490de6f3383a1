"""Tests two versions of an application that share a queue."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from dataclasses import dataclass, make_dataclass
from typing import Any

import pydantic
import pytest
from polling import wait_until

import pinfold

Versions = tuple[pinfold.App, pinfold.App]


@pytest.fixture
def versions(hosts: str) -> Iterator[Versions]:
    apps = pinfold.App("/shop", hosts), pinfold.App("/shop", hosts)
    yield apps
    for app in apps:
        app.close()


class OldModel(pydantic.BaseModel):
    to: str


class NewModel(OldModel):
    language: str = "en"


@dataclass
class OldRecord:
    to: str


@dataclass
class NewRecord(OldRecord):
    language: str = "en"


def define(app: pinfold.App, annotation: Any, **options: Any) -> Any:
    def send(message: Any) -> Any:
        return [vars(message), pinfold.current_task().attempt]

    send.__annotations__ = {"message": annotation}
    return app.task(send, **options)


def test_keywords_survive_a_new_order_of_parameters(versions: Versions) -> None:
    old, new = versions
    transfer = old.task(lambda source, target: None, name="transfer")
    new.task(lambda target, source: f"{source} to {target}", name="transfer")
    with new.worker():
        assert transfer.submit(source="ann", target="bob").result() == "ann to bob"


@pytest.mark.parametrize(("before", "after"), [(OldModel, NewModel), (OldRecord, NewRecord)])
@pytest.mark.extended_except("OldModel-NewModel")
def test_old_worker_leaves_a_new_field_to_a_new_worker(
    versions: Versions, before: Any, after: Any
) -> None:
    old, new = versions
    define(old, before)
    send = define(new, after, max_attempts=1)
    with old.worker(), old.worker(), new.worker(concurrency=1):
        jobs = send.submit_many([(after(to="ann", language="de"),)] * 12)
        assert [job.result() for job in jobs] == [[{"to": "ann", "language": "de"}, 1]] * 12


def test_job_fails_once_the_last_worker_that_might_fit_has_left(
    versions: Versions, caplog: pytest.LogCaptureFixture
) -> None:
    old, new = versions
    started, finish = threading.Event(), threading.Event()
    old.task(lambda to: None, name="send")
    send = new.task(lambda to, language: None, name="send")
    block = new.task(lambda: (started.set(), finish.wait()), name="block")
    with old.worker(), new.worker(concurrency=1) as busy:
        block.submit()
        started.wait()
        job = send.submit("ann", language="de")
        wait_until(lambda: "was declined" in caplog.text)
        with pytest.raises(TimeoutError):
            job.result(timeout=0.2)
        busy.stop(0)
        finish.set()
        with pytest.raises(pinfold.JobFailedError, match="unexpected keyword argument 'language'"):
            job.result()
        assert job.status().attempt == 1


def test_model_ignores_a_field_that_no_worker_knows(versions: Versions) -> None:
    old, new = versions
    define(old, OldModel)
    with old.worker(), old.worker():
        assert define(new, NewModel).submit(NewModel(to="ann")).result() == [{"to": "ann"}, 1]


class OldStrictModel(OldModel, extra="forbid"):
    pass


@pytest.mark.parametrize("before", [OldRecord, OldModel, OldStrictModel, make_dataclass("E", [])])
def test_old_caller_reads_a_result_with_a_new_field(versions: Versions, before: Any) -> None:
    old, new = versions
    new.task(lambda: [NewRecord("ann")], name="find")

    def find() -> Any: ...

    find.__annotations__ = {"return": list[before]}
    with new.worker():
        [found] = old.remote(find).submit().result()
    assert type(found) is before
    assert vars(found).items() <= {("to", "ann")}
