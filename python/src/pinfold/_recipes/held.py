"""Resources that a client holds, such as locks, and the functions that acquire them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from types import SimpleNamespace
from typing import Any

from .._native import MultiOp, Op
from .._session import Session
from .._vocabulary import (
    CallTimeoutError,
    ClaimLostError,
    ConnectionLossError,
    RecipeEvent,
    SessionExpiredError,
)
from ..errors import Error
from .given import RecipeHandle
from .overrun import OverrunAlarm
from .startup import Startup


class Held(RecipeHandle):
    """The base class for a resource that this client holds until it is released or lost."""

    _called: str
    _release_op: str
    _client: Any
    release: Callable[..., Any]
    # The synchronous and asyncio subclasses initialize their own state in this hook.
    _prepare: Callable[[], None]
    _ends_quietly = False
    """Whether losing the resource ends its ``with`` block without an exception."""

    def __init__(self, client: Session, recipe: int) -> None:
        self._client, self._recipe = client, recipe
        self.reason: str | None = None
        """The reason why the resource was lost, or ``None`` if it has not been lost."""
        self._released = False
        self._callbacks: list[Callable[[str], object]] = []
        self._alarm = OverrunAlarm()
        self._prepare()

    @property
    def held(self) -> bool:
        """Whether this client still holds the resource.

        This property becomes ``False`` before the server can grant the resource to another client.
        It uses the local clock, so it works even if your code blocks the delivery of events.
        """
        return self._is_open and bool(self._client._native.holds(self._recipe))

    @property
    def _is_open(self) -> bool:
        """Whether the resource has been neither released nor reported as lost."""
        return not self._released and self.reason is None

    def on_lost(self, callback: Callable[[str], object]) -> Callable[[str], object]:
        """Registers ``callback(reason)`` to be called when the resource is lost.

        The callback is called before another client can acquire the resource. It also runs if the
        client is closed. On the asyncio client, it can be an ``async def`` function.

        The callbacks of one hold run in order, so first register the one that stops the work. While
        another callback waits for a call, a second thread delivers losses, so this callback can
        overlap that one.

        The callback runs on your own thread if you register it after the loss, or if ``run`` or
        ``terms`` leaves a term that is still held. Only then do ``SystemExit`` and
        ``KeyboardInterrupt`` propagate to your code.
        """
        self._callbacks.append(self._client._router.checked(callback))
        if self.reason is not None:
            # The resource is already lost, so we run the callback ourselves. Another thread might
            # be running the `on_lost` callbacks right now, but it might not have seen the one that
            # we just added.
            self._client._router._run(self._run_lost_callbacks)
        return callback

    def _end_with(self, op: Op, timeout: float | None = None) -> Any:
        """Submits an operation that ends the hold. An interruption releases the resource."""
        try:
            self._let_go()
            return self._client._submit(op, timeout=timeout)
        except Error:
            raise
        except BaseException:
            self._abandon()
            raise

    def _abandon(self) -> None:
        """Releases the resource in the background, unless it has already ended."""
        if self.reason is None:
            self._let_go()
        self._client._native.abandon(self._recipe)

    def _check_entry(self) -> None:
        """Keeps a ``with`` block from running without the resource."""
        if self._released:
            raise ClaimLostError(f"the {self._called} has been released; acquire it again")
        if self.reason is not None:
            raise self._lost_error()

    def _let_go(self) -> None:
        """Marks the resource as deliberately released, and wakes callers of ``wait_lost``."""
        self._released = True
        self._lost()

    def _leave(self, error: BaseException | None) -> Any:
        """Releases the resource when its ``with`` block exits, possibly by raising ``error``."""
        return self.release()

    @contextmanager
    def _leaving(self, has_failed: bool) -> Iterator[None]:
        """Wraps :meth:`_leave` to handle a loss that is only discovered during the release.

        If the release reveals that the resource was lost, the ``with`` block ends in the same way
        as for a loss that was reported inside the block. ``has_failed`` is true if the block raised
        an exception.
        """
        try:
            yield
        except ClaimLostError:
            if not (has_failed or self._ends_quietly):
                raise
        except SessionExpiredError as error:
            if not (has_failed or self._ends_quietly):
                message = f"the {self._called} was lost: {error}"
                raise ClaimLostError(message, outcome=error.outcome) from error
        except Error as error:
            if self._ends_quietly and isinstance(error, ConnectionLossError):
                return
            # Closing the client releases the resource, so the block's exception matters more.
            if not (has_failed or self._ends_quietly) or self._client._native.is_open():
                raise

    def _on_event(self, event: RecipeEvent) -> None:
        reason = event.reason or "the client is closed"
        if not self._released:
            place = f" at {self.path}" if hasattr(self, "path") else ""
            self._alarm.lose(f"the {self._called}{place} was lost ({reason})")
        self._lose(reason)

    def _lose(self, reason: str) -> None:
        if self._is_open:
            self.reason = reason
            self._lost()
            self._run_lost_callbacks()

    def _run_lost_callbacks(self) -> None:
        """Runs the pending ``on_lost`` callbacks. Each one is popped, so it runs only once."""
        # `ExitStack` runs every callback in registration order, even if one of them raises.
        with ExitStack() as callbacks, suppress(IndexError):
            while True:
                callbacks.callback(self._callbacks.pop(), self.reason or "")

    def _absorb(self, error: BaseException | None) -> bool:
        """Handles the exception of a ``with`` block. Returns ``True`` to suppress it."""
        return False

    def _lost(self) -> None:
        """A hook that runs when the resource is released or lost.

        After a loss, the hook runs before the ``on_lost`` callbacks.
        """

    def _lost_error(self) -> ClaimLostError:
        return ClaimLostError(f"the {self._called} was lost: {self.reason}")

    def __repr__(self) -> str:
        state = "held" if self.held else "released" if self._released else self.reason or "lost"
        return f"<{type(self).__name__}, {state}>"


class Hold(Held):
    """A lock, semaphore permit or leadership that this client holds."""

    _called = "lock"
    _given_by = "Lock(client, path).acquire()"
    _release_op = "hold_release"

    def __init__(self, client: Session, recipe: int, token: int, path: str) -> None:
        super().__init__(client, recipe)
        self.token = token
        """The fencing token, which increases with each new holder.

        Send the token with writes to other systems, so that they can reject a previous holder.
        """
        self.path = path
        """The path of the holder's znode."""

    def check(self) -> MultiOp:
        """Returns an operation that makes a multi fail if this hold has been lost.

        The server performs the check, so it works even if this process has not noticed the loss.
        """
        return MultiOp.check(self.path)


class Scope:
    """A context manager that holds a resource for the duration of a block.

    A scope tracks a single resource, so only one block can use it at a time.
    """

    def __init__(self, acquire: Callable[[], Any]) -> None:
        self._prepare: Callable[[], Any] = lambda: SimpleNamespace(
            run=acquire, abandon=lambda: None
        )
        self._held: Any = None
        # Holds the acquisition of the block that uses the scope. Unlike a lock, this tells an
        # interrupted block whether it is the user.
        self._user: dict[None, Startup] = {}

    @classmethod
    def _of(cls, prepare: Callable[[], Startup]) -> Any:
        """Returns a scope that can also undo an acquisition whose result it has not received."""
        scope = cls(lambda: None)
        scope._prepare = prepare
        return scope

    def _begin(self, startup: Startup) -> None:
        if self._user.setdefault(None, startup) is not startup:
            raise RuntimeError("this scope is already in use; create a new scope for each block")

    def _fail(self, startup: Startup) -> None:
        """Undoes an entry that has failed or was interrupted."""
        startup.abandon()
        if self._user.get(None) is startup:
            self._end()

    def _end(self) -> Any:
        """Makes the scope available for reuse, and returns the resource to release."""
        held, self._held = self._held, None
        self._user.clear()
        return held

    def _abandon(self) -> None:
        """Finishes an exit that has failed or was interrupted."""
        if (held := self._end()) is not None:
            held._abandon()


class Acquisition(Startup):
    """An attempt to acquire a resource, which is wrapped in ``kind``.

    If the operation acquires nothing, :meth:`run` raises :class:`CallTimeoutError` with
    ``timeout_message``. For a non-blocking attempt, pass ``None`` as ``timeout_message``. The
    result is then ``None`` if the operation acquires nothing. If the znode ``backlog`` has
    children, an operation with a timeout of 0 gets more time.
    """

    def __init__(
        self,
        client: Any,
        kind: Any,
        timeout_message: str | None,
        *call: Any,
        timeout: float | None = None,
        backlog: str | None = None,
    ) -> None:
        if timeout_message is not None:
            client._guard()
        super().__init__(client, Op.recipe(*call), kind._release_op, timeout, backlog)
        self._kind, self._timeout_message = kind, timeout_message
        self._held: Held | None = None
        self._loss: RecipeEvent | None = None

    def _follow(self) -> None:
        self._client._router.follow(self._ticket, self._on_event)

    def _on_event(self, event: RecipeEvent) -> None:
        self._loss = self._loss or event
        if self._held is not None:
            self._held._on_event(self._loss)

    def _convert(self, value: Any) -> Any:
        if value is None:
            self._client._router.disarm(self._ticket)
            if self._timeout_message is None:
                return None
            raise CallTimeoutError(self._timeout_message)
        fields = value if isinstance(value, tuple) else (value,)
        self._held = self._kind(self._client, *fields)
        # A blocking call receives its result directly, so the loss can arrive before we get here.
        if self._loss is not None:
            self._on_event(self._loss)
        return self._held


def wait(
    client: Any,
    op: Op,
    convert: Callable[[Any], Any] | None = None,
    timeout: float | None = None,
) -> Any:
    """Submits an operation that waits for other clients but does not acquire a resource."""
    client._guard()
    return client._submit(op, convert, abandon=_release_nothing, timeout=timeout)


def _release_nothing(_: object) -> None:
    """Does nothing, because an abandoned :func:`wait` has no resource to release."""
