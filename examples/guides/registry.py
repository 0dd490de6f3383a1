"""Registers a service instance, and looks up the addresses of all instances."""

import os

import pinfold

with pinfold.Client(os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")) as client:
    # [readme register
    node = pinfold.persistent_node(client, "/services/web-1", b"10.0.0.7:80")
    # readme]
    node.kept()

    # [readme discover
    services = pinfold.tree_cache(client, "/services", max_depth=1)

    def addresses() -> list[str]:  # contacts no server
        nodes = [services.get(f"/services/{name}") for name in services.children("/services")]
        return [node.data.decode() for node in nodes if node and node.data]
        # readme]

    print("addresses:", *addresses())
