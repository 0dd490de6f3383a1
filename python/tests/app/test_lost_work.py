"""Tests for which interrupted `def` handlers a worker process reports that work is left."""

from __future__ import annotations

import os
import signal

import pytest
from child_process import spawn

LEAVE_WORK = [
    "future_result",
    "future_that_cannot_be_cancelled",
    "futures_wait",
    "futures_as_completed",
    "executor_map",
    "executor_shutdown",
    "process_pool_executor",
    "multiprocessing_pool",
    "multiprocessing_thread_pool",
    "process_join",
    "thread_join",
    "queue_join",
    "shell_run_in_its_own_session",
    "shell_wait",
    "shell_communicate_without_spaces",
    "busy_thread",
    "busy_thread_of_own_pool",
]
LEAVE_NOTHING = [
    "sleep",
    "event_wait",
    "queue_get",
    "cancelled_future",
    "shell_run",
    "shell_call_of_one_word",
    "program_with_arguments",
    "program_of_one_word",
    "program_with_a_space_in_its_path",
    "multiprocessing_queue_get",
    "multiprocessing_queue_get_with_timeout",
    "multiprocessing_simple_queue_get",
    "manager_queue_get",
    "daemon_thread",
    "busy_older_thread",
    "idle_thread_pool",
    "idle_process_pool",
    "thread_that_is_told_to_end",
]


def reports_left_work(name: str, is_lost: bool = True) -> bool:
    """Interrupts a handler of waiting_tasks.py, and reads the frames up to its answer."""
    with spawn("waiting_tasks:app") as child:
        try:
            assert child.run(name)["type"] == "progress"
            child.cancel(1, "stopped", kill_in_ms=1000, lost=is_lost)
            requests = []
            while (frame := child.receive())["type"] == "retire":
                requests.append(frame)
        finally:
            os.killpg(child.process.pid, signal.SIGKILL)

    assert frame["reason"] == "CancelledError: stopped"
    return any(request.get("has_left_work") for request in requests)


@pytest.mark.parametrize("name", LEAVE_WORK)
@pytest.mark.extended_except("future_result", "shell_run")
def test_lost_job_reports_the_work_that_it_leaves(name: str) -> None:
    assert reports_left_work(name)


@pytest.mark.parametrize("name", LEAVE_NOTHING)
@pytest.mark.extended_except("sleep")
def test_lost_job_that_leaves_nothing_keeps_the_clean_up(name: str) -> None:
    assert not reports_left_work(name)


def test_job_that_is_not_lost_keeps_the_clean_up() -> None:
    assert not reports_left_work("future_result", is_lost=False)
