"""What both clients are: a native session, and a router for what comes back."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar

from ._client import environment
from ._client.backlog import Backlog, removal_error
from ._client.table import Constructor, FromEnvOptions
from ._dispatcher import logger
from ._native import Op
from ._router import GONE, REMOVALS
from ._vocabulary import SessionState, WatchEvent, WatchMode

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from . import _native
    from ._router import Callback, Router

_Client = TypeVar("_Client", bound="Session")
_StateCallback = TypeVar("_StateCallback", bound=Callable[[SessionState], object])


class Session(Constructor):
    """The part of a client that does not depend on how answers are waited for."""

    _native: _native.Client
    _router: Router
    _watch: Callable[..., Any]
    _unread_event_limit: int
    _submit: Callable[..., Any]
    remove_watches: Callable[..., Any]

    @classmethod
    def from_env(cls: type[_Client], **options: Unpack[FromEnvOptions]) -> _Client:
        """Creates a client from the variables that an App reads, with ``renew_session`` set.

        The variables are ``PINFOLD_HOSTS``, ``PINFOLD_AUTH``, ``PINFOLD_DEFAULT_ACL``,
        ``PINFOLD_TLS_*`` and ``PINFOLD_SASL_*``. The default for the hosts is ``127.0.0.1:2181``.
        Like the constructor, this method returns at once, and calls wait for the connection.

        During a test that uses the fixture ``pinfold_server``, the client connects to that server.

        :param options: Any options of the constructor, which override the variables.
        :raises InvalidArgumentError: If a variable is malformed.
        """
        client = cls.__new__(cls)
        client._open(*environment.resolve(options))
        return client

    @property
    def state(self) -> SessionState:
        """The state of the session now."""
        return SessionState(self._native.state())

    @property
    def session_id(self) -> int:
        """The id of the session; 0 before it is connected."""
        return self._native.session_id()

    @property
    def session_timeout_ms(self) -> int:
        """The session timeout that the server granted, in milliseconds."""
        return self._native.session_timeout_ms()

    def on_state(self, callback: _StateCallback) -> _StateCallback:
        """Calls ``callback`` with each new state of the session. Usable as a decorator."""
        # Before anybody listens: the first states may be there already.
        self._router.on_state(callback)
        self._listen()
        return callback

    def _states(self) -> Any:
        stream = self._new_stream()
        self.on_state(stream.put)
        self._router.on_end(stream.end)
        return stream

    def _add_watch(
        self, path: str, mode: WatchMode, callback: Callback | None, timeout: float | None
    ) -> Any:
        tell = None if callback is None else self._router.watcher(callback)
        ticket = self._native.reserve()
        watch = self._watch(self, ticket, path, mode)

        def end(error: Exception | None) -> None:
            if error is not None and callback is not None:
                logger.error("the persistent watch on %s has ended: %s", path, error)
            watch.end(error)

        self._router.on_session_end(ticket, end)

        def deliver(event: WatchEvent) -> None:
            try:
                (tell or watch.put)(event)
            finally:
                if event.kind in REMOVALS:
                    end(removal_error(event, self._unread_event_limit))

        def overflow(error: Exception) -> None:
            watch.end(error)
            with suppress(*GONE):
                reply = self.remove_watches(watch)
                if asyncio.isfuture(reply):
                    reply.add_done_callback(lambda done: done.cancelled() or done.exception())

        watch._backlog = Backlog(self._unread_event_limit, overflow)

        def abandon(_: None) -> Any:
            return self.remove_watches(watch)

        op = Op.add_watch(path, mode)
        return self._submit(op, lambda _: watch, deliver, ticket, abandon, timeout)

    def _remove_watch(self, watch: Any, timeout: float | None) -> Any:
        if getattr(watch, "_client", None) is not self:
            raise ValueError(f"{watch!r} is no watch of this client: give what add_watch gave")

        def removed(_: None) -> None:
            self._router.disarm(watch.ticket)
            watch.end()

        op = Op.remove_watches(watch.ticket)
        return self._submit(op, removed, abandon=removed, timeout=timeout)

    def _new_stream(self) -> Any:
        """Events that this client's user can wait for."""
        raise NotImplementedError

    def _call_now(self, callback: Callable[[], object]) -> None:
        """Runs a callback on the calling thread, and reports its exception instead of raising."""
        raise NotImplementedError

    def _listen(self) -> None:
        """Sees to it that the inbox is drained."""

    def _guard(self) -> None:
        """Refuses to wait for what others do where no event would come."""

    def __repr__(self) -> str:
        kind = type(self)
        return f"<{kind.__module__}.{kind.__qualname__} {self.session_id:#x} {self.state.value}>"
