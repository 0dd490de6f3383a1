"""Tests that an attempt frees its handler's variables without the cyclic garbage collector."""

import subprocess
import sys
from contextlib import closing, contextmanager

import pytest
from supervised import PATIENCE, failure, supervise

import pinfold

SOURCE = """
import asyncio, gc, sys, time, weakref, pinfold
gc.disable()
app, alive = pinfold.App("/memory"), weakref.WeakValueDictionary()

class Buffer:
    pass

def def_middleware(task):
    yield

async def async_middleware(task):
    yield

@app.task
def returns():
    buffer = alive["returns"] = Buffer()
    pinfold.current_task().wait_cancelled()

@app.task
def raises():
    buffer = alive["raises"] = Buffer()
    pinfold.current_task().wait_cancelled()
    raise ConnectionError

@app.task
async def awaits():
    buffer = alive["awaits"] = Buffer()
    await asyncio.Event().wait()

@app.task
def survivors():
    # Another thread logs a timeout, and needs the handler's frames until it has done so.
    deadline = time.monotonic() + 20
    while alive and time.monotonic() < deadline:
        time.sleep(0.01)
    return list(alive)
"""


@contextmanager
def supervised(directory, hosts):
    with supervise(directory, hosts, "-p", "1"):
        yield


@contextmanager
def in_process(directory, _hosts):
    command = [sys.executable, "-c", "from tasks import *\nwith app.worker(): sys.stdin.read()"]
    with subprocess.Popen(command, cwd=directory, stdin=subprocess.PIPE):
        yield


@pytest.mark.parametrize("middleware", [[], ["def_middleware", "async_middleware"]], ids=len)
@pytest.mark.parametrize("worker", [supervised, in_process])
@pytest.mark.extended_except("supervised-2")
def test_timed_out_handler_frees_its_variables(tmp_path, hosts, monkeypatch, worker, middleware):
    monkeypatch.setenv("PINFOLD_HOSTS", hosts)
    hooks = "".join(f"app.middleware({name})\n" for name in middleware)
    (tmp_path / "tasks.py").write_text(SOURCE + hooks)
    with closing(pinfold.App("/memory")) as app, worker(tmp_path, hosts):
        for name in ("returns", "raises", "awaits"):
            failure(app.remote(name).options(time_limit=0.3, max_attempts=1).submit())
        assert app.remote("survivors").submit().result(PATIENCE) == []
