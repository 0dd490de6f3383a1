"""A server with which a test can expire sessions."""

from __future__ import annotations

from typing import ClassVar

import pinfold


class ReplaceableServer:
    """An embedded server that can be replaced in order to expire its clients' sessions."""

    options: ClassVar = {"session_timeout_ms": 500}

    def __init__(self) -> None:
        self.running = pinfold.Server(tick_time_ms=250).start()
        self.address = self.running.address

    def replace(self) -> None:
        """Replaces the server with an empty one at the same address, which expires all sessions."""
        self.running.stop()
        self.running = pinfold.Server(tick_time_ms=250, listen=self.address).start()
