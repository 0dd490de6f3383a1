"""A web front end that starts reports in the background and shows their progress.

Run it with `python web.py`, or with `gunicorn --preload --workers 4 web:application`.

Job IDs are consecutive, so anyone can guess one. The browser that starts a report receives a signed
cookie, which it needs to see or cancel that report. Set REPORTS_SECRET to keep the cookies valid
across restarts and machines. An application with accounts would store each job's owner instead.
"""

import hmac
import json
import os
import secrets
from collections.abc import Callable
from dataclasses import asdict
from http import HTTPStatus
from pathlib import Path
from typing import Any
from wsgiref.simple_server import make_server

from reports import build_report

import pinfold

PAGE = Path(__file__).with_name("index.html").read_bytes()
MAX_ROWS = 10_000
SECRET = os.environ.get("REPORTS_SECRET") or secrets.token_hex()

Headers = list[tuple[str, str]]
Response = tuple[HTTPStatus, object]


def sign(job_id: str) -> str:
    return hmac.new(SECRET.encode(), job_id.encode(), "sha256").hexdigest()


def is_owner(request: dict[str, Any], job_id: str) -> bool:
    cookies = request.get("HTTP_COOKIE", "").encode().split(b"; ")
    return any(hmac.compare_digest(it, f"owner={sign(job_id)}".encode()) for it in cookies)


def start(body: bytes, headers: Headers) -> Response:
    try:
        rows = json.loads(body)["rows"]
    except (ValueError, TypeError, KeyError):
        rows = None
    if type(rows) is not int or not 1 <= rows <= MAX_ROWS:
        return HTTPStatus.BAD_REQUEST, {"error": f"rows must be an integer from 1 to {MAX_ROWS}"}
    job_id = build_report.options(submit_timeout=5).submit(rows).id
    cookie = f"owner={sign(job_id)}; Path=/reports/{job_id}; HttpOnly; SameSite=Strict"
    headers.append(("Set-Cookie", cookie))
    return HTTPStatus.ACCEPTED, {"id": job_id}


def show(job_id: str) -> Response:
    job = build_report.job(job_id)
    status = job.status()
    return HTTPStatus.OK, {
        "state": status.state,
        "progress": job.progress(),
        "result": asdict(job.result()) if status.state == "done" else None,
        "error": status.reason if status.state == "dead" else None,
    }


def cancel(job_id: str) -> Response:
    return HTTPStatus.OK, {"cancelled": build_report.job(job_id).cancel("cancelled by the user")}


def route(request: dict[str, Any], headers: Headers) -> Response:
    try:
        match request["REQUEST_METHOD"], *request["PATH_INFO"].split("/")[1:]:
            case "GET", "":
                return HTTPStatus.OK, PAGE
            case "POST", "reports":
                body = request["wsgi.input"].read(int(request.get("CONTENT_LENGTH") or 0))
                return start(body, headers)
            case "GET", "reports", job_id if is_owner(request, job_id):
                return show(job_id)
            case "DELETE", "reports", job_id if is_owner(request, job_id):
                return cancel(job_id)
    except (pinfold.NoNodeError, pinfold.InvalidArgumentError) as error:
        return HTTPStatus.NOT_FOUND, {"error": str(error)}
    except pinfold.Error as error:
        return HTTPStatus.SERVICE_UNAVAILABLE, {"error": str(error)}
    return HTTPStatus.NOT_FOUND, {"error": "no such page"}


def application(request: dict[str, Any], respond: Callable[..., object]) -> list[bytes]:
    headers: Headers = []
    status, content = route(request, headers)
    content_type = "text/html; charset=utf-8" if content is PAGE else "application/json"
    respond(f"{status.value} {status.phrase}", [("Content-Type", content_type), *headers])
    return [PAGE if content is PAGE else json.dumps(content).encode()]


if __name__ == "__main__":
    with make_server("127.0.0.1", int(os.environ.get("PORT", "8000")), application) as server:
        print(f"serving on http://127.0.0.1:{server.server_port}", flush=True)
        server.serve_forever()
