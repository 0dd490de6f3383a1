"""An application whose `def` handlers wait for ever, each in a different way."""

import concurrent.futures
import multiprocessing
import os
import queue
import subprocess
import sys
import threading
import time
import traceback
from concurrent.futures import Future, ProcessPoolExecutor, ThreadPoolExecutor
from multiprocessing.pool import ThreadPool

import pinfold
from pinfold._app import lost_work

FOREVER = 1000

app = pinfold.App("/waiting")
fork = multiprocessing.get_context("fork")
# The pool's thread is older than any handler, so only a handler's wait can reveal its work.
pool = ThreadPoolExecutor(1)
pool.submit(int).result()
# The test kills this group, which includes whatever a handler has left.
os.setpgid(0, 0)


def report_in(function):
    """Reports progress once the handler is in `function`, where the test then interrupts it."""
    task, handler = pinfold.current_task(), threading.get_ident()

    def watch():
        while function not in functions_of(handler):
            time.sleep(0.01)
        task.report("waiting")

    threading.Thread(target=watch, daemon=True).start()


def functions_of(thread):
    """Lists the functions that a thread is executing, the innermost first."""
    return [
        frame.f_code.co_name for frame, _ in traceback.walk_stack(sys._current_frames()[thread])
    ]


def sleep_forever():
    time.sleep(FOREVER)


def wait_elsewhere():
    report_in("sleep_forever")
    sleep_forever()


def running_future():
    future = pool.submit(sleep_forever)
    while not future.running():
        time.sleep(0.01)
    return future


@app.task
def future_result():
    future = running_future()
    report_in("result")
    future.result()


@app.task
def future_that_cannot_be_cancelled():
    future = running_future()
    report_in("result")
    try:
        future.result()
    finally:
        future.cancel()


@app.task
def futures_wait():
    future = running_future()
    report_in("wait")
    concurrent.futures.wait([future])


@app.task
def futures_as_completed():
    future = running_future()
    report_in("as_completed")
    next(concurrent.futures.as_completed([future]))


@app.task
def executor_map():
    has_started = threading.Event()
    results = pool.map(lambda _: (has_started.set(), sleep_forever()), [1])
    has_started.wait()
    report_in("result")
    next(results)


@app.task
def executor_shutdown():
    running_future()
    report_in("join")
    pool.shutdown()


@app.task
def process_pool_executor():
    future = ProcessPoolExecutor(1, fork).submit(time.sleep, FOREVER)
    report_in("result")
    future.result()


@app.task
def multiprocessing_pool():
    processes = fork.Pool(1)
    result = processes.apply_async(time.sleep, [FOREVER])
    report_in("get")
    result.get()


@app.task
def multiprocessing_thread_pool():
    threads = ThreadPool(1)
    report_in("map")
    threads.map(time.sleep, [FOREVER])


@app.task
def process_join():
    process = fork.Process(target=sleep_forever)
    process.start()
    report_in("join")
    process.join()


@app.task
def thread_join():
    thread = threading.Thread(target=sleep_forever, daemon=True)
    thread.start()
    report_in("join")
    thread.join()


@app.task
def queue_join():
    items = queue.Queue()
    items.put(1)
    report_in("join")
    items.join()


@app.task
def shell_run():
    report_in("communicate")
    subprocess.run(f"sleep {FOREVER} | cat", shell=True, capture_output=True, check=True)


@app.task
def shell_run_in_its_own_session():
    report_in("communicate")
    stdin = os.pipe()[0]
    subprocess.run("cat | cat", shell=True, stdin=stdin, start_new_session=True, check=True)


@app.task
def shell_call_of_one_word():
    report_in("_try_wait")
    subprocess.call("cat", shell=True, stdin=os.pipe()[0])


@app.task
def shell_wait():
    shell = subprocess.Popen(f"sleep {FOREVER} | cat", shell=True)
    report_in("wait")
    shell.wait()


@app.task
def shell_communicate_without_spaces():
    shell = subprocess.Popen("cat|cat", shell=True, stdin=os.pipe()[0], stdout=subprocess.PIPE)
    report_in("communicate")
    shell.communicate()


@app.task
def busy_thread():
    # The threads of a pool are idle in a function of this name.
    def _worker():
        time.sleep(FOREVER)

    threading.Thread(target=_worker).start()
    wait_elsewhere()


@app.task
def busy_thread_of_own_pool():
    threads, has_started = ThreadPoolExecutor(), threading.Event()
    threads.submit(lambda: (has_started.set(), time.sleep(FOREVER)))
    has_started.wait()
    wait_elsewhere()


@app.task
def sleep():
    wait_elsewhere()


@app.task
def event_wait():
    report_in("wait")
    threading.Event().wait()


@app.task
def queue_get():
    report_in("get")
    queue.Queue().get()


@app.task
def cancelled_future():
    future = Future()
    report_in("result")
    try:
        future.result()
    finally:
        future.cancel()


@app.task
def program_with_arguments():
    report_in("communicate")
    subprocess.run(["sleep", str(FOREVER)], check=True)


@app.task
def program_of_one_word():
    report_in("communicate")
    subprocess.run("cat", stdin=os.pipe()[0], check=True)


@app.task
def program_with_a_space_in_its_path():
    report_in("communicate")
    subprocess.run("/opt/monthly report", executable="/bin/sh", stdin=os.pipe()[0], check=True)


@app.task
def multiprocessing_queue_get():
    items = fork.Queue()
    report_in("get")
    items.get()


@app.task
def multiprocessing_queue_get_with_timeout():
    items = fork.JoinableQueue()
    report_in("select")
    items.get(timeout=FOREVER)


@app.task
def multiprocessing_simple_queue_get():
    items = fork.SimpleQueue()
    report_in("get")
    items.get()


@app.task
def manager_queue_get():
    items = fork.Manager().Queue()
    report_in("_callmethod")
    items.get()


@app.task
def daemon_thread():
    threading.Thread(target=sleep_forever, daemon=True).start()
    wait_elsewhere()


@app.task
def busy_older_thread():
    running_future()
    wait_elsewhere()


@app.task
def idle_thread_pool():
    threads = ThreadPoolExecutor()
    thread = threads.submit(threading.get_ident).result()
    while functions_of(thread)[0] != "_worker":
        time.sleep(0.01)
    wait_elsewhere()


@app.task
def idle_process_pool():
    processes = ProcessPoolExecutor(1, fork)
    processes.submit(int).result()
    wait_elsewhere()


@app.task
def thread_that_is_told_to_end():
    # On a busy machine, the thread can take longer than the usual limit.
    lost_work._JOIN_SECONDS = FOREVER
    timer = threading.Timer(FOREVER, int)
    timer.start()
    try:
        wait_elsewhere()
    finally:
        timer.cancel()
