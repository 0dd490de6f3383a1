"""Prints a setting and the number of candidates, at the start and after every change."""

import os
from contextlib import suppress

import pinfold


def show_color(data: bytes | None, stat: pinfold.Stat | None) -> None:
    print("color:", "none" if data is None else data.decode(), flush=True)


def show_candidates(names: list[str]) -> None:
    print("candidates:", len(names), flush=True)


hosts = os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")
with pinfold.Client(hosts, renew_session=True) as client, suppress(KeyboardInterrupt):
    watch = pinfold.watch_data(client, "/color", show_color)
    pinfold.watch_children(client, "/guide/leader", show_candidates)
    watch.wait()  # The callbacks run on another thread.
