"""Django tasks that are outside any `tasks` module."""

import asyncio
import decimal
import functools
import os
import time
from contextlib import suppress
from http import HTTPMethod, HTTPStatus
from pathlib import Path

from django.dispatch import receiver
from django.tasks import task
from django.tasks.signals import task_finished, task_started
from shop.models import Order

import pinfold
import pinfold.django


@task
def echo(*args, **kwargs):
    return [args, kwargs]


@task
def drain(items: set[int]):
    count = len(items)
    items.clear()
    return count


@task
def sum_keys(entries: dict[int, str]) -> int:
    return sum(entries)


@task
def list_statuses(padding):
    return [HTTPStatus.OK, HTTPMethod.GET] * 10_000


@task(queue_name="mail")
def mail():
    return "sent"


@task(backend="immediate")
def immediate_by_default():
    return os.getpid()


@task
def now():
    return time.time()


@task
def wait_for_file(path):
    while not Path(path).exists():
        time.sleep(0.02)


@task(takes_context=True)
def succeed_on_second_attempt(context):
    if context.attempt == 1:
        raise pinfold.Retry(0)
    result = context.task_result
    return [context.attempt, result.id, result.status, result.task.priority]


@task
def fail():
    if not pinfold.current_task().is_last_attempt:
        raise pinfold.Retry(0)
    raise decimal.DivisionByZero("no rate")


@task
def divide(x, y):
    return x // y


class MineError(Exception):
    pass


@task
def fail_confusingly():
    error = MineError("first\nMineError: in the message")
    error.add_note("MineError: in a note")
    raise error


@task
def return_object():
    if not pinfold.current_task().is_last_attempt:
        raise pinfold.Retry(0)
    return object()


@task(takes_context=True)
async def count_orders(context):
    return [context.attempt, await Order.objects.acount()]


@task(takes_context=True)
def attempt_of_query(context):
    Order.objects.count()
    return context.attempt


@task
def repeat(count):
    return "x" * count


@task
async def outlast_worker(fails):
    if "SIGNAL_DIRECTORY" in os.environ:
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        if fails:
            raise pinfold.Fatal("stopped")


def with_currency(function):
    @functools.wraps(function)
    async def wrapper(*args, currency="EUR", **kwargs):
        return await function(currency, *args, **kwargs)

    return wrapper


@task
@with_currency
async def label(unit, amount):
    return f"{amount} {unit}"


def double(number):
    return 2 * number


double_later = task(double)

if "QUERY_IN_MIDDLEWARE" in os.environ:

    @pinfold.django.app.middleware
    async def query(_task):
        await Order.objects.acount()
        yield


@receiver([task_started, task_finished])
def record_signal(task_result, **_):
    if directory := os.environ.get("SIGNAL_DIRECTORY"):
        with Path(directory, task_result.id).open("a") as file:
            print(task_result.status, file=file)
