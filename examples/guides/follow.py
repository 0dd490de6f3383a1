"""Prints the current value of a setting, and prints it again after every change."""

import os
from contextlib import suppress

import pinfold

with pinfold.Client(os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")) as client:
    pinfold.ensure_path(client, "/color")
    with suppress(KeyboardInterrupt):
        for change in pinfold.tree_cache(client, "/color", max_depth=0):
            if change.path:
                print("color:", change.data.decode(), flush=True)
