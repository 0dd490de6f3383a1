"""A TCP relay that can delay a client, or cut it off from its server."""

from __future__ import annotations

import queue
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress


@contextmanager
def relay(
    server: str, delay: float = 0, lifetime: float | None = None
) -> Iterator[tuple[str, threading.Event]]:
    """Yields an address that leads to `server`, and an event. While it is set, all data is lost.

    Data takes `delay` seconds in each direction. A connection breaks after `lifetime` seconds.
    """
    host, port = server.rsplit(":", 1)
    is_cut = threading.Event()

    def receive(source: socket.socket, chunks: queue.SimpleQueue[tuple[float, bytes]]) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 16):
                if not is_cut.is_set():
                    chunks.put((time.monotonic() + delay, data))
        chunks.put((0, b""))

    def forward(source: socket.socket, target: socket.socket) -> None:
        chunks: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
        threading.Thread(target=receive, args=(source, chunks), daemon=True).start()
        end = time.monotonic() + (lifetime or float("inf"))
        with suppress(OSError):
            while (chunk := chunks.get())[1] and chunk[0] < end:
                time.sleep(max(0, chunk[0] - time.monotonic()))
                target.sendall(chunk[1])
        for connection in source, target:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        source.close()

    def accept() -> None:
        while (near := listener.accept()[0]) and not is_closed.is_set():
            try:
                far = socket.create_connection((host, int(port)))
            except OSError:
                near.close()
                continue
            for pair in (near, far), (far, near):
                pair[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=forward, args=pair, daemon=True).start()
        near.close()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        is_closed, acceptor = threading.Event(), threading.Thread(target=accept)
        acceptor.start()
        try:
            yield f"127.0.0.1:{listener.getsockname()[1]}", is_cut
        finally:
            is_closed.set()
            socket.create_connection(listener.getsockname()).close()
            acceptor.join()
