"""Tests Playwright's blocking API, which leaves its own event loop marked as running."""

from supervised import PATIENCE, submitter, supervise

TASKS = """
import asyncio, os, pinfold
from playwright.sync_api import sync_playwright

app = pinfold.App("/hazards")

@app.lifespan
def http_client():
    global client
    with sync_playwright() as playwright:
        client = playwright.request.new_context()
        yield
    print("Playwright has stopped")

@app.task
def post(url, text):
    assert client.post(url, data=text).ok
    return os.getpid()

@app.task
async def pause():
    await asyncio.sleep(0.01)
    return os.getpid()
"""


def test_blocking_api_shares_a_child_with_async_tasks(hosts, tmp_path, collector):
    (tmp_path / "tasks.py").write_text(TASKS)
    url = f"http://{collector.address}/"
    with supervise(tmp_path, hosts, "-p1", "--grace=1h") as worker, submitter(hosts) as app:
        children = set()
        for text in ("first request", "second request"):
            children.add(app.remote("post", max_attempts=1).submit(url, text).result(PATIENCE))
            collector.wait_for(text)
            children.add(app.remote("pause", max_attempts=1).submit().result(PATIENCE))
        assert len(children) == 1
        assert worker.stop() == 0
    assert worker.find("Playwright has stopped")
