"""A server for the workers, and a mock on loopback to which all libraries report.

`cargo x test frameworks` runs these tests. It installs the libraries, and puts the directories of
the tests below a `node_modules` that has the npm packages.
"""

import gzip
import shutil
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from supervised import PATIENCE

import pinfold

EXAMPLES = Path(__file__).parents[3] / "examples"


class Collector(ThreadingHTTPServer):
    """Answers every request with an empty JSON object, and keeps the bodies."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), CollectorHandler)
        self.address = f"127.0.0.1:{self.server_port}"
        self._received = b""
        self._changed = threading.Condition()

    def record(self, body: bytes) -> None:
        with self._changed:
            self._received += body
            self._changed.notify_all()

    def wait_for(self, text: str) -> None:
        with self._changed:
            has_arrived = self._changed.wait_for(lambda: text.encode() in self._received, PATIENCE)
        assert has_arrived, f"the collector has not received {text!r}"


class CollectorHandler(BaseHTTPRequestHandler):
    server: Collector

    def do_POST(self) -> None:
        body = b"".join(self.chunks())
        is_compressed = self.headers["Content-Encoding"] == "gzip"
        self.server.record(gzip.decompress(body) if is_compressed else body)

        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    do_GET = do_PUT = do_POST  # noqa: N815

    def chunks(self) -> Iterator[bytes]:
        if self.headers["Transfer-Encoding"] != "chunked":
            yield self.rfile.read(int(self.headers["Content-Length"] or 0))
            return
        while size := int(self.rfile.readline(), 16):
            yield self.rfile.read(size + 2)[:size]
        self.rfile.readline()


@pytest.fixture
def collector(monkeypatch: pytest.MonkeyPatch) -> Iterator[Collector]:
    """Starts the mock, and directs the Sentry and the dd-trace of later processes to it."""
    with Collector() as collector:
        monkeypatch.setenv("SENTRY_DSN", f"http://key@{collector.address}/1")
        monkeypatch.setenv("DD_TRACE_AGENT_URL", f"http://{collector.address}")
        # If a request fails, dd-trace sends its metrics as datagrams to this address instead.
        monkeypatch.setenv("DD_DOGSTATSD_HOST", "127.0.0.1")
        monkeypatch.setenv("DD_DOGSTATSD_PORT", str(collector.server_port))
        for feature in ("CRASHTRACKING", "INSTRUMENTATION_TELEMETRY", "REMOTE_CONFIGURATION"):
            monkeypatch.setenv(f"DD_{feature}_ENABLED", "false")

        threading.Thread(target=collector.serve_forever).start()
        yield collector
        collector.shutdown()


@pytest.fixture
def hosts() -> Iterator[str]:
    with pinfold.Server() as server:
        yield server.address


@pytest.fixture
def copy_example(tmp_path: Path) -> Callable[[str], str]:
    """Returns a function that copies an example to the test's directory, and returns its name."""
    return lambda path: Path(shutil.copy(EXAMPLES / path, tmp_path)).name
