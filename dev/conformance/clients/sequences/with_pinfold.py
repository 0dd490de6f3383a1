"""The driver for the Python SDK. See compare.py."""

import logging
import sys
from typing import Any

from driver import Driver

import pinfold


class PinfoldDriver(Driver):
    def is_connected(self) -> bool:
        return self.client.state is pinfold.SessionState.CONNECTED

    def children(self, path: str, watch: Any) -> list[str]:
        return list(self.client.get_children(path, watch=watch).names)

    def kind(self, event: Any) -> str:
        return str(event.kind.name)


logging.disable(logging.WARNING)
with pinfold.Client(sys.argv[1], session_timeout_ms=30_000) as client:
    PinfoldDriver(client, pinfold.Error).serve()
