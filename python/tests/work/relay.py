"""A TCP relay that can cut a client off from its server."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress


@contextmanager
def relay(server: str) -> Iterator[tuple[str, threading.Event]]:
    """Yields an address that leads to `server`, and an event. While it is set, all data is lost."""
    host, port = server.rsplit(":", 1)
    is_cut = threading.Event()

    def forward(source: socket.socket, target: socket.socket) -> None:
        with source, suppress(OSError):
            try:
                while data := source.recv(1 << 16):
                    if not is_cut.is_set():
                        target.sendall(data)
            finally:
                target.shutdown(socket.SHUT_RDWR)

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
