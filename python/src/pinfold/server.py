"""The embedded server."""

from __future__ import annotations

from collections.abc import Mapping
from os import PathLike, fspath

from . import _native
from . import _vocabulary as vocabulary
from ._client.log import LOG
from ._client.options import documented
from ._operations import ServerOperations


class Server(ServerOperations[None]):
    """A real server in this process, for tests and for small applications. Its threads are its
    own: no Python code runs on them, and it does not need the interpreter to serve."""

    @documented(vocabulary.SERVER_OPTIONS)
    def __init__(
        self,
        *,
        listen: str | None = vocabulary.LISTEN,
        data_dir: str | PathLike[str] | None = vocabulary.DATA_DIR,
        tick_time_ms: int = vocabulary.TICK_TIME_MS,
        properties: Mapping[str, str] | None = vocabulary.PROPERTIES,
    ) -> None:
        """Prepares a server; ``with`` or :meth:`start` starts it. ``properties`` are settings of a
        zoo.cfg or Java's system properties, such as ``extendedTypesEnabled``."""
        folder = None if data_dir is None else fspath(data_dir)
        self._options = (listen, folder, tick_time_ms, list(dict(properties or {}).items()))
        self._running: _native.Server | None = None

    @property
    def address(self) -> str:
        """Where it listens, ``host:port``: what a client takes as its hosts."""
        return self._require_running().address()

    def start(self) -> Server:
        """Starts it, unless it runs, and returns when it serves."""
        if self._running is None:
            LOG.start()
            self._running = _native.Server(*self._options)
        return self

    def stop(self) -> None:
        """Stops it, and returns when all that was acknowledged is on disk. May be called again."""
        running, self._running = self._running, None
        if running is not None:
            running.stop()

    def _control(self, operation: str, *arguments: int) -> None:
        self._require_running().control(operation, *arguments)

    def _require_running(self) -> _native.Server:
        # Read the attribute once, because another thread may stop the server.
        if (running := self._running) is None:
            raise vocabulary.ServerError("the server is not running")
        return running

    def __enter__(self) -> Server:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()
