"""Runs the web example under `gunicorn --preload`, with `pinfold work` as its worker."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest

import pinfold

EXAMPLE = Path(__file__).parents[3] / "examples/web"

# Makes the parent process connect and submit before it forks.
CONFIGURATION = """
def when_ready(server):
    from reports import build_report
    build_report.submit(2)
"""


@contextmanager
def running(hosts: str, *arguments: str, pass_fds: tuple[int, ...] = ()) -> Iterator[None]:
    environment = {**os.environ, "PINFOLD_HOSTS": hosts, "PYTHONDONTWRITEBYTECODE": "1"}
    command = [sys.executable, "-m", *arguments]
    with subprocess.Popen(command, cwd=EXAMPLE, env=environment, pass_fds=pass_fds) as process:
        try:
            yield
        finally:
            process.terminate()
    assert process.returncode == 0


@pytest.fixture
def request_json(hosts: str, tmp_path: Path) -> Iterator[Callable[..., tuple[int, Any]]]:
    cookies: dict[str, str] = {}

    def send(method: str, path: str, body: object = None, cookie_of: str = "") -> tuple[int, Any]:
        with closing(HTTPConnection(*listener.getsockname())) as connection:
            headers = {"Cookie": cookies.get(cookie_of or path, "")}
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            if cookie := response.getheader("Set-Cookie"):
                value, scope, *_ = cookie.split("; ")
                cookies[scope.removeprefix("Path=")] = value
            return response.status, json.load(response)

    (tmp_path / "hooks.py").write_text(CONFIGURATION)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd = listener.fileno()
        options = ["--preload", "--workers=2", f"--bind=fd://{fd}", "--no-control-socket"]
        gunicorn = ["gunicorn", *options, f"--config={tmp_path}/hooks.py", "web:application"]
        with running(hosts, *gunicorn, pass_fds=(fd,)):
            yield send


def test_reports_are_built_followed_and_cancelled(
    hosts: str, request_json: Callable[..., tuple[int, Any]]
) -> None:
    def poll(job_id: str, field: str) -> Any:
        while (value := request_json("GET", f"/reports/{job_id}")[1][field]) is None:
            time.sleep(0.02)
        return value

    status, small = request_json("POST", "/reports", {"rows": 3})
    assert (status, small) == (202, {"id": "t-0000000001"})
    assert request_json("GET", f"/reports/{small['id']}")[1]["state"] == "waiting"
    assert request_json("POST", "/reports", {"rows": "3"})[0] == 400
    for method in ("GET", "DELETE"):
        assert request_json(method, "/reports/t-0000000000")[0] == 404
        assert (
            request_json(method, "/reports/t-0000000000", None, "/reports/t-0000000001")[0] == 404
        )
    assert request_json("GET", "/reports/nonsense")[0] == 404

    with running(hosts, "pinfold", "work", "reports:app", "--processes=1"):
        with closing(pinfold.App("/reports", hosts)) as app:
            assert app.job("t-0000000000").result() == {"rows": 2, "total": 5}
        assert poll(small["id"], "result") == {"rows": 3, "total": 14}
        _, large = request_json("POST", "/reports", {"rows": 10_000})
        assert 0 < poll(large["id"], "progress") < 1
        assert request_json("DELETE", f"/reports/{large['id']}") == (200, {"cancelled": True})
        assert poll(large["id"], "error") == "cancelled by the user"
