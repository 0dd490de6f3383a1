"""Recursive operations that create a path, or delete or copy a subtree."""

from __future__ import annotations

from typing import Any

from .._native import Op


def ensure_path(client: Any, path: str, timeout: float | None = None) -> Any:
    """Creates a znode and any missing parents as empty persistent znodes.

    Existing znodes are left unchanged.
    """
    return client._submit(Op.recipe("tree_ensure", path), timeout=timeout)


def put_data(client: Any, path: str, data: bytes, timeout: float | None = None) -> Any:
    """Sets the data of a znode, or creates it with that data and any missing parents.

    A new znode is persistent, and no watcher sees it empty. A client's overlapping calls for one
    path take effect in order. Like :meth:`Client.set`, the call does not repeat a write whose reply
    was lost.
    """
    return client._submit(Op.recipe("tree_put", path, data), timeout=timeout)


def delete_tree(client: Any, path: str, timeout: float | None = None) -> Any:
    """Deletes a znode and all of its descendants. Does nothing if the znode does not exist."""
    return client._submit(Op.recipe("tree_delete", path), timeout=timeout)


def copy_tree(client: Any, path: str, to: str, timeout: float | None = None) -> Any:
    """Copies a znode and all of its descendants, including their data and ACLs.

    The destination ``to`` must not exist. Ephemeral znodes are skipped, and all copies are
    persistent.
    """
    return client._submit(Op.recipe("tree_copy", path, to), timeout=timeout)
