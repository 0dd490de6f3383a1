"""Tests of the client with gevent's monkey patching, as used by gunicorn and Celery workers."""

from __future__ import annotations

import pytest
from scripts import GEVENT_SCRIPT, run


def test_watches_pipelines_and_calls_in_callbacks_work(hosts: str) -> None:
    script = """
    seen = gevent.event.AsyncResult()
    client.create("/a", b"1")
    client.get("/a", watch=lambda event: seen.set(client.get(event.path).data))
    client.set("/a", b"2")
    assert seen.get(timeout=20) == b"2"
    with client.add_watch("/a") as watch:
        client.set("/a", b"3")
        assert watch.next(20).path == "/a"
    with client.pipeline() as pipeline:
        answers = [pipeline.get("/a"), pipeline.get("/none")]
    assert answers[0].result().data == b"3"
    try:
        answers[1].result()
    except pinfold.NoNodeError:
        print("done")
    client.close()
    """
    done = run(GEVENT_SCRIPT + script, hosts)
    assert done.stdout.strip() == "done", done.stderr


def test_waiting_for_a_lock_does_not_block_other_greenlets(hosts: str) -> None:
    script = """
    lock = pinfold.Lock(client, "/lock")
    held = lock.acquire()

    def second():
        with lock.hold(timeout=20):
            return "second"

    def late():
        try:
            lock.acquire(timeout=0.2)
        except pinfold.CallTimeoutError:
            return "late"

    def impatient():
        with gevent.Timeout(0.2, False):
            lock.acquire()
        return "impatient"

    waiting = [gevent.spawn(work) for work in (second, late, impatient)]
    # The other greenlets finish and withdraw while `second` is waiting.
    gevent.joinall(waiting[1:])
    while len(lock.participants()) != 2:
        gevent.sleep(0.01)
    assert not waiting[0].ready()
    held.release()
    gevent.joinall(waiting, timeout=20)
    with pinfold.Master(client, "/app", "m"), pinfold.Worker(client, "/app", "w", lambda _: b"3"):
        queue = pinfold.TaskQueue(client, "/app")
        result = queue.result(queue.submit(b""), timeout=20).result
    print(*[greenlet.value for greenlet in waiting], result)
    client.close()
    """
    done = run(GEVENT_SCRIPT + script, hosts)
    assert done.stdout.strip() == "second late impatient b'3'", done.stderr


@pytest.mark.extended
def test_failing_to_connect_does_not_block_other_greenlets(hosts: str) -> None:
    script = """
    try:
        pinfold.Client("127.0.0.1:1", connect_timeout_ms=300).connect()
    except pinfold.NotConnectedError:
        print(len(ticks) > 1)
    client.close()
    """
    done = run(GEVENT_SCRIPT + script, hosts)
    assert done.stdout.strip() == "True", done.stderr


@pytest.mark.extended
def test_a_thread_of_the_pool_can_share_the_client(hosts: str) -> None:
    script = """
    def work():
        with client.add_watch("/a") as watch, pinfold.Lock(client, "/lock").hold() as hold:
            client.create("/a")
            return watch.next(20).path, hold.wait_lost(0.01)

    print(*gevent.get_hub().threadpool.spawn(work).get(timeout=20))
    client.close()
    """
    done = run(GEVENT_SCRIPT + script, hosts)
    assert done.stdout.strip() == "/a False", done.stderr


@pytest.mark.extended
def test_a_loss_overtakes_waiting_callbacks(hosts: str) -> None:
    script = """
    hold, calls, lost = pinfold.Lock(client, "/lock").acquire(), [], gevent.event.AsyncResult()
    hold.on_lost(lambda _: lost.set(len(calls)))

    def on_change(event):
        calls.append(event)
        client.delete(hold.path) if len(calls) == 1 else gevent.sleep(0.01)

    client.add_watch("/a", callback=on_change)
    client.multi([pinfold.MultiOp.create("/a"), *[pinfold.MultiOp.set("/a", b"")] * 1000])
    print(lost.get(timeout=40) < 200)
    client.close()
    """
    done = run(GEVENT_SCRIPT + script, hosts)
    assert done.stdout.strip() == "True", done.stderr


@pytest.mark.extended
def test_a_real_thread_can_wait_if_only_the_queues_are_patched(hosts: str) -> None:
    script = """
    from gevent import monkey
    monkey.patch_all(thread=False)
    import sys, threading
    import gevent
    import pinfold
    client = pinfold.Client(sys.argv[1]).connect()
    hold, losses = pinfold.Lock(client, "/lock").acquire(), []

    def wait():
        losses.append(hold.wait_lost())

    def wait_beside_a_greenlet():
        gevent.spawn_later(0.2, client.delete, hold.path)
        wait()

    threads = [threading.Thread(target=it, daemon=True) for it in (wait, wait_beside_a_greenlet)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(20)
    print(*losses)
    client.close()
    """
    done = run(script, hosts)
    assert done.stdout.strip() == "True True", done.stderr


@pytest.mark.extended
def test_an_event_does_not_disturb_the_next_sleep_of_a_real_thread(hosts: str) -> None:
    script = """
    from gevent import monkey
    monkey.patch_all(thread=False)
    import sys, threading, time
    import pinfold
    client = pinfold.Client(sys.argv[1]).connect()
    client.create("/a")
    watch, events = client.add_watch("/a"), []

    def follow():
        while len(events) < 100:
            # The sleep gives the thread a hub, and fails if the hub resumes the last wait again.
            time.sleep(0.004)
            if event := watch.next(0.02):
                events.append(event)

    thread = threading.Thread(target=follow)
    thread.start()
    while thread.is_alive():
        client.set("/a", b"")
        time.sleep(0.017)
    print(len(events))
    client.close()
    """
    done = run(script, hosts)
    assert done.stdout.strip() == "100", done.stderr


@pytest.mark.extended
def test_timeout_of_a_real_thread_with_greenlets_ignores_a_frozen_clock(hosts: str) -> None:
    script = """
    from gevent import monkey
    monkey.patch_all(thread=False)
    import sys, threading, time
    import pinfold
    client = pinfold.Client(sys.argv[1]).connect()
    watch = client.add_watch("/a")
    time.monotonic = lambda: 0.0

    def wait():
        time.sleep(0.001)
        print(watch.next(0.05))

    thread = threading.Thread(target=wait, daemon=True)
    thread.start()
    thread.join()
    client.close()
    """
    done = run(script, hosts)
    assert done.stdout.strip() == "None", done.stderr
