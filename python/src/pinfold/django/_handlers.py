"""Runs Django's tasks as Pinfold handlers, and sends Django's signals."""

from __future__ import annotations

import inspect
import os
import pickle
import socket
from collections.abc import Callable
from typing import Any

from django.tasks import TaskContext, TaskResultStatus, task_backends
from django.tasks.signals import task_finished, task_started
from django.utils import timezone
from django.utils.json import normalize_json

from .._app.attempt import current_task
from .._app.json_form.call_text import Written
from .._app.json_form.parameters import find_layouts
from .._app.json_form.signature import MAX_PAYLOAD_BYTES, Signature, any_call
from .._app.json_form.values import dump, load
from .._recipes.tasks.failure import ending_of
from ._results import AnyResult, AnyTask, record_attempts, restore, to_task_error, update


def handler_of(task: AnyTask, backend: str) -> Callable[..., Any]:
    """Returns a function that has the parameters of ``task`` and runs one attempt of it."""
    sender, signature = type(task_backends[backend]), Signature(task.module_path, any_call)

    def run(*args: Any, **kwargs: Any) -> object:
        result, call = _start(task, backend, args, kwargs)
        task_started.send(sender, task_result=result)
        try:
            return _succeed(result, _call(result), call, signature)
        except BaseException as error:
            _fail(result, error)
            raise
        finally:
            if result.is_finished:
                task_finished.send_robust(sender, task_result=result)

    async def run_async(*args: Any, **kwargs: Any) -> object:
        result, call = _start(task, backend, args, kwargs)
        await task_started.asend(sender, task_result=result)
        try:
            return _succeed(result, await _call(result), call, signature)
        except BaseException as error:
            _fail(result, error)
            raise
        finally:
            if result.is_finished:
                await task_finished.asend_robust(sender, task_result=result)

    handler = run_async if inspect.iscoroutinefunction(task.func) else run
    _copy_parameters(task, handler)
    return handler


def _copy_parameters(task: AnyTask, handler: Callable[..., Any]) -> None:
    """Gives ``handler`` the parameters of ``task``, so that it declines a job that does not fit."""
    layouts = find_layouts(task.func, rank=lambda _: 0)
    layout = next((each for each in layouts if each.is_partial), layouts[-1])
    parameters = list(layout.signature.parameters.values())[int(task.takes_context) :]
    # Django passes plain JSON data, so the annotations must not convert anything.
    plain = [each.replace(annotation=inspect.Parameter.empty) for each in parameters]
    handler.__annotations__ = {}
    if layout.is_partial:
        # A decorator may supply parameters, so the handler must look like a wrapper too.
        vars(handler)["__wrapped__"] = lambda: None
    vars(inspect.unwrap(handler))["__signature__"] = inspect.Signature(plain)


def _start(task: AnyTask, backend: str, args: Any, kwargs: Any) -> tuple[AnyResult, bytes]:
    """Returns the result of a job that is running, and its arguments as a JSON object."""
    running = current_task()
    call: Any = {"args": args, "kwargs": kwargs}
    try:
        text = dump(call)
    except TypeError:
        # Another caller than Django's has passed values that JSON lacks.
        text = dump(call := normalize_json(call))
    result = restore(task, backend, running.metadata, running._submitted_at_ms, call)
    update(result, status=TaskResultStatus.RUNNING)
    worker = f"{socket.gethostname()}-{os.getpid()}"
    record_attempts(result, running.attempt, worker, timezone.now())
    return result, text


def _call(result: AnyResult) -> Any:
    context = [TaskContext(task_result=result)] if result.task.takes_context else []
    # The function gets copies, because the result has to keep the submitted values.
    # `deepcopy` takes ten times as long.
    args, kwargs = pickle.loads(pickle.dumps((result.args, result.kwargs)))
    return result.task.func(*context, *args, **kwargs)


def _succeed(result: AnyResult, value: object, call: bytes, signature: Signature) -> Written:
    """Marks the result as successful, and returns what Pinfold stores: the value and ``call``."""
    current_task()._keep_result(value)
    value = normalize_json(value)
    # A value that cannot be stored must fail the job before `task_finished` reports its status.
    text = signature.encode_result({"value": value})[:-1] + b"," + call[1:]
    if len(text) > MAX_PAYLOAD_BYTES:
        # The whole result may still fit without its labels.
        text = signature.encode_result({"value": value, **load(call)})
    # Reading `is_cancelled` would discard the result of a function that has finished its work.
    if not current_task()._is_cancelled:
        status = TaskResultStatus.SUCCESSFUL
        update(result, status=status, finished_at=timezone.now(), _return_value=value)
    return Written(text)


def _fail(result: AnyResult, error: BaseException) -> None:
    """Records the error, and marks the result as failed if no other attempt follows."""
    result.errors.append(to_task_error(error))
    running = current_task()
    if running.is_cancelled:
        # The outcome is discarded, and the job may run again even after its last attempt.
        return
    ending = ending_of(error, running._find_unlisted(error))
    if ending["type"] == "failed" and (running.is_last_attempt or not ending["retryable"]):
        update(result, status=TaskResultStatus.FAILED, finished_at=timezone.now())
