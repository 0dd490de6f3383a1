"""Tests how applications share and close their sessions."""

import asyncio
import gc
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from polling import wait_until

import pinfold


def test_reloaded_module_opens_no_further_session(hosts: str) -> None:
    apps = [pinfold.App("/web", hosts) for _ in range(70)]
    for app in apps:
        app.remote("greet").submit()
    [client] = {app._connection.client() for app in apps}
    with closing(pinfold.App("/web", hosts, session_timeout_ms=9000)) as other:
        assert other._connection.client() is not client
    apps.pop().close()
    assert client.exists("/web")
    del app, apps
    gc.collect()
    wait_until(lambda: client.state is pinfold.SessionState.CLOSED)


def test_close_waits_for_submissions_of_other_threads(pinfold_server: pinfold.Server) -> None:
    app = pinfold.App("/shop", pinfold_server.address)
    ping = app.remote("ping")
    ping.submit()
    pinfold_server.pause_link()
    with ThreadPoolExecutor(3) as threads:
        submitted = [threads.submit(ping.submit) for _ in range(3)]
        wait_until(lambda: len(app._connection._submissions) == 3)
        threading.Timer(0.1, pinfold_server.restore_link).start()
        app.close()
    assert len({it.result().id for it in submitted}) == 3
    app.close()


async def test_close_waits_for_submissions_of_its_own_event_loop(hosts: str) -> None:
    app = pinfold.App("/shop", hosts)
    ping = app.remote("ping")
    submitted = [asyncio.create_task(ping.submit_async(it)) for it in range(50)]
    await asyncio.sleep(0)
    app.close()
    assert len({job.id for job in await asyncio.gather(*submitted)}) == 50
    assert not app._connection._memberships


async def test_checking_an_input_does_not_reorder_calls_with_one_key(hosts: str) -> None:
    with closing(pinfold.App("/shop", hosts)) as app:
        render, index = app.remote("render"), app.remote("index", key="page")
        unchecked = render.job((await render.submit_async()).id)
        first = index.options(after=[unchecked]).submit_async(1)
        job, _ = await asyncio.gather(first, index.submit_async(2))
        assert (await job.info_async()).args == (1,)


async def test_debounced_job_keeps_the_arguments_of_the_last_call(hosts: str) -> None:
    with closing(pinfold.App("/docs", hosts)) as app:
        index = app.remote("index", key=lambda page, _: page, replace=True, delay=600)
        for page in "abcde":
            jobs = await asyncio.gather(*(index.submit_async(page, it) for it in range(20)))
            assert (await jobs[0].info_async()).args == (page, 19)
