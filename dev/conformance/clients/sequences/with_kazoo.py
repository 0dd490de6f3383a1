"""The driver for kazoo. See compare.py."""

import logging
import sys
from typing import Any

from driver import Driver
from kazoo.client import KazooClient
from kazoo.exceptions import ZookeeperError

KINDS = {"CHANGED": "DATA_CHANGED", "CHILD": "CHILDREN_CHANGED"}


class KazooDriver(Driver):
    def __init__(self, address: str) -> None:
        retry = {"max_tries": -1, "delay": 0.01, "max_delay": 0.05}
        super().__init__(KazooClient(address, timeout=30, connection_retry=retry), ZookeeperError)
        self.client.start()

    def is_connected(self) -> bool:
        return bool(self.client.connected)

    def children(self, path: str, watch: Any) -> list[str]:
        return list(self.client.get_children(path, watch=watch))

    def kind(self, event: Any) -> str:
        return KINDS.get(event.type, str(event.type))


if __name__ == "__main__":
    logging.disable(logging.WARNING)
    KazooDriver(sys.argv[1]).serve()
