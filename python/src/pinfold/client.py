"""The synchronous client."""

from __future__ import annotations

import atexit
import warnings
import weakref
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from . import _native
from . import _vocabulary as vocabulary
from ._client.greenlets import GreenletDispatcher
from ._client.log import LOG
from ._client.patching import threads_are_greenlets
from ._dispatcher import Dispatcher, grace_deadline
from ._operations import Operations
from ._router import GONE, Callback
from ._session import Session
from ._stream import Stream
from ._vocabulary import SessionState, WatchEvent, WatchMode
from .errors import Error
from .pipeline import Pipeline


class Watch(Stream[WatchEvent]):
    """A lasting watch: an iterator over its events, and a context manager that removes it. When the
    session expires the iterator raises :class:`SessionExpiredError`, as changes may be missed."""

    ticket: int
    path: str
    mode: WatchMode

    def __init__(self, client: Client, ticket: int, path: str, mode: WatchMode) -> None:
        super().__init__(client._dispatcher.take)
        self.ticket, self.path, self.mode = ticket, path, mode
        self._client = client

    def remove(self, timeout: float | None = None) -> None:
        """Removes it from the server; the iterator ends after the events that have come."""
        self._client.remove_watches(self, timeout=timeout)

    def __enter__(self) -> Watch:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        # What the block has raised says more than what goes wrong here.
        with suppress(*GONE if kind is None else (Error,)):
            self.remove()


class Client(Session, Operations):
    """A client whose calls wait for their answer. It may be used by many threads at once.

    Callbacks are called on one thread of the client, in the order the session saw the events.
    Calls, `close` included, are allowed in callbacks. Those that wait for what others do, such as
    for a lock or a result, raise :class:`WouldDeadlockError` there: no event would come meanwhile.

    This client cannot run an ``async def`` callback, and issues a ``RuntimeWarning`` when you
    register one. State watches, caches, observers and groups reject it with ``TypeError``.
    """

    _watch = Watch

    def _open(
        self, options: dict[str, Any], environ: Mapping[str, str] | None, is_app: bool = False
    ) -> None:
        # First, so that nothing is missed of what is said.
        LOG.start()
        self._unread_event_limit = options.get("unread_event_limit", vocabulary.UNREAD_EVENT_LIMIT)
        native = _native.Client(options, environ, is_app)
        self._own(native, options["renew_session"], options.get("host_silence_ms", 0) > 0)

    def _own(self, native: _native.Client, renews: bool, is_watched: bool) -> None:
        self._native = native
        self._dispatcher = (GreenletDispatcher if threads_are_greenlets() else Dispatcher)(native)
        self._router = self._dispatcher.router
        self._router.renews = renews
        _clients.add(self)
        self._is_watched = is_watched
        if is_watched:
            # Its thread shows that the interpreter runs.
            self._listen()

    def connect(self, timeout: float | None = None) -> Client:
        """Waits until the session is connected, for ``connect_timeout_ms`` at most, and for
        ``timeout`` seconds: then it raises :class:`CallTimeoutError`."""
        self._dispatcher.connect(timeout)
        return self

    def renew(self) -> Client:
        """A client with a new session and the same options, for after this one has expired.
        Watches, ephemeral nodes and callbacks belong to the old session and do not come along."""
        client = type(self).__new__(type(self))
        client._unread_event_limit = self._unread_event_limit
        client._own(self._native.renew(), self._router.renews, self._is_watched)
        return client

    def pipeline(self) -> Pipeline:
        """The operations of this client for many calls at a time, without waiting in between.

        For instance::

            with client.pipeline() as pipeline:
                answers = [pipeline.get(path) for path in paths]
            found = [answer.result() for answer in answers]
        """
        return Pipeline(self)

    def states(self) -> Stream[SessionState]:
        """Returns an iterator over the session's later states, which ends with the client."""
        states: Stream[SessionState] = self._states()
        return states

    def add_watch(
        self,
        path: str,
        mode: WatchMode = WatchMode.PERSISTENT,
        callback: Callable[[WatchEvent], object] | None = None,
        *,
        timeout: float | None = None,
    ) -> Watch:
        """Sets a watch that lasts until it is removed or the client is closed.

        The znode does not need to exist. Events go to ``callback``, or else to the returned
        iterator. The iterator raises :class:`SessionExpiredError` if the session expires, because
        changes may be missed, and :class:`NoWatcherError` if its unread events reach
        ``unread_event_limit``. A watch with a callback also logs these errors.
        """
        watch: Watch = self._add_watch(path, mode, callback, timeout)
        return watch

    def remove_watches(self, watch: Watch, *, timeout: float | None = None) -> None:
        """Removes a persistent watch, which delivers no event after this call has completed."""
        self._remove_watch(watch, timeout)

    def close(self) -> None:
        """Ends the session: its ephemeral nodes go, waiting calls of other threads fail, and the
        iterators end. May be called again, and in a callback.

        Holders are notified before their locks are released. Watch callbacks that have not started
        are dropped, and a callback that is running is waited for up to 5 seconds.

        The work of a ``run`` keeps its term or item until it has ended. If that takes over a
        second, this method returns, and the session ends with the work or after its timeout."""
        self._native.close()
        self._dispatcher.finish()

    def __enter__(self) -> Client:
        try:
            return self.connect()
        except BaseException:
            self.close()
            raise

    def __exit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        native = getattr(self, "_native", None)
        if native is not None and native.is_open():
            warnings.warn(f"unclosed {self!r}", ResourceWarning, stacklevel=2, source=self)
            native.close()

    def _submit(
        self,
        op: _native.Op,
        convert: Callable[[Any], Any] | None = None,
        watch: Callback | None = None,
        ticket: int = 0,
        abandon: Callable[[Any], object] | None = None,
        timeout: float | None = None,
        backlog: str | None = None,
    ) -> Any:
        if watch is not None:
            is_lasting = ticket != 0
            ticket = ticket or self._native.reserve()
            op = self._router.arm(ticket, op, watch, is_lasting)
            self._listen()
        try:
            value = self._dispatcher.call(op, ticket, timeout, abandon, backlog)
        except BaseException as error:
            if watch is not None:
                self._router.disarm_after(ticket, error)
            raise
        return value if convert is None else convert(value)

    def _listen(self) -> None:
        self._dispatcher.start()

    def _guard(self) -> None:
        self._dispatcher.guard()

    def _new_stream(self) -> Stream[Any]:
        return Stream(self._dispatcher.take)

    def _call_now(self, callback: Callable[[], object]) -> None:
        self._dispatcher.call_now(callback)


_clients: weakref.WeakSet[Client] = weakref.WeakSet()


@atexit.register
def _close_all() -> None:
    """Ends the dispatcher threads while the interpreter can still run them."""
    clients, deadline = tuple(_clients), grace_deadline()
    # Close every session first, so that one blocked callback cannot keep another client's locks.
    for client in clients:
        client._native.close()
    for client in clients:
        client._dispatcher.finish(deadline)
