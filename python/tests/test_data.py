"""Barriers, counters, groups, caches, persistent nodes and partitioners, as Python shows them; what
they do is tested with the core."""

from __future__ import annotations

import pytest
from conftest import Flavour, refused, settle

import pinfold
import pinfold.asyncio
from pinfold import CreateMode, MultiOp
from pinfold import RecipeEventKind as Kind


async def test_barriers_and_counters(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    async with flavour.open(hosts) as client:
        barrier = module.Barrier(client, "/barrier")
        await settle(barrier.wait())
        await settle(barrier.set())
        assert await settle(barrier.is_set()) is True
        await settle(barrier.remove())
        alone = await settle(module.DoubleBarrier(client, "/double", 1).enter())
        assert alone.held
        await settle(alone.leave())
        counter = module.Counter(client, "/counter")
        assert await settle(counter.add(2**40)) == 2**40
        await settle(counter.set(-7))
        assert await settle(counter.compare_and_set(1, 2)) is False
        assert await settle(counter.compare_and_set(-7, 2)) is True
        assert await settle(counter.get()) == 2
        await refused(lambda: counter.add(2**63 - 1), pinfold.InvalidArgumentError)


async def test_whole_parts_of_the_tree(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    async with flavour.open(hosts) as client:
        await settle(module.ensure_path(client, "/part/a/b"))
        await settle(module.ensure_path(client, "/part/a"))
        await settle(client.set("/part/a/b", b"leaf"))
        await settle(module.copy_tree(client, "/part", "/other/part"))
        assert (await settle(client.get("/other/part/a/b"))).data == b"leaf"
        await refused(lambda: module.copy_tree(client, "/part", "/other"), pinfold.NodeExistsError)
        await settle(module.delete_tree(client, "/part"))
        await settle(module.delete_tree(client, "/part"))
        assert await settle(client.exists("/part")) is None
        await refused(lambda: module.delete_tree(client, "/"), pinfold.InvalidArgumentError)


async def test_groups_and_caches(flavour: Flavour, hosts: str) -> None:
    module, kinds = flavour.module, pinfold.RecipeEventKind
    async with flavour.open(hosts) as client:
        group = module.Group(client, "/group")
        mine = await settle(group.join("me", b"one", 3))
        assert await settle(group.members()) == [pinfold.Member("me", b"one", 3, mine.token)]
        events = await settle(group.watch())
        joined = await settle(events.next())
        assert (joined.kind, joined.worker, joined.payload) == (kinds.MEMBER_JOINED, "me", b"one")
        assert (joined.member, joined.data, joined.capacity) == ("me", b"one", 3)
        assert (joined.mzxid, joined.result) == (0, b""), "these belong to other kinds of event"
        assert (await settle(events.next())).kind is kinds.INITIALIZED
        await settle(mine.update(b"two"))
        assert (await settle(events.next())).payload == b"two"
        await settle(mine.leave())
        left = await settle(events.next())
        assert (left.kind, left.worker) == (kinds.MEMBER_LEFT, "me")
        await settle(events.close())
        assert await settle(events.next()) is None

        await settle(client.create("/tree", b"root"))
        cache = await settle(module.tree_cache(client, "/tree"))
        added = await settle(cache.next())
        assert (added.kind, added.path, added.payload) == (kinds.NODE_ADDED, "/tree", b"root")
        assert (added.data, added.mzxid) == (b"root", (await settle(client.exists("/tree"))).mzxid)
        assert (await settle(cache.next())).kind is kinds.INITIALIZED
        await settle(client.create("/tree/leaf", b"green"))
        assert (await settle(cache.next())).path == "/tree/leaf"
        assert await settle(cache.children("/tree")) == ["leaf"]
        assert (await settle(cache.get("/tree/leaf"))).data == b"green"
        assert await settle(cache.get("/tree/none")) is None
        await settle(cache.close())


async def test_a_znode_is_kept(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    async with flavour.open(hosts) as client, flavour.open(hosts) as other:
        node = await settle(module.persistent_node(client, "/up/me", b"one"))
        kept = await settle(node.kept())
        assert kept.path == "/up/me"
        assert await settle(node.now()) == kept
        event = await settle(node.next())
        assert (event.kind, event.path, event.token) == (Kind.NODE_KEPT, kept.path, kept.token)
        await settle(node.set(b"two"))
        assert (await settle(other.get("/up/me"))).data == b"two"
        await settle(other.delete("/up/me"))
        assert (await settle(node.next())).kind is Kind.NODE_GONE
        again = await settle(node.next())
        assert again.kind is Kind.NODE_KEPT
        assert again.token > kept.token
        assert (await settle(other.get("/up/me"))).data == b"two"
        await settle(node.close())
        assert await settle(other.exists("/up/me")) is None
        assert await settle(node.next()) is None
        await refused(node.now, pinfold.InvalidHandleError)


async def test_a_path_that_is_anothers_is_waited_for(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    async with flavour.open(hosts) as client, flavour.open(hosts) as other:
        await settle(other.create("/taken", b"", CreateMode.EPHEMERAL))
        node = await settle(module.persistent_node(client, "/taken"))
        event = await settle(node.next())
        assert (event.kind, event.token) == (Kind.NODE_WAITING, other.session_id)
        assert await settle(node.now()) is None
        await settle(other.delete("/taken"))
        await settle(node.kept())
        await settle(node.close())
        counted = await settle(
            module.persistent_node(client, "/n-", mode=CreateMode.EPHEMERAL_SEQUENTIAL)
        )
        assert (await settle(counted.kept())).path.startswith("/n-")
        await settle(counted.close())
        await refused(
            lambda: module.persistent_node(client, "/box", mode=CreateMode.CONTAINER),
            pinfold.InvalidArgumentError,
        )


async def test_closing_ends_the_wait_for_a_kept_znode(hosts: str) -> None:
    module = pinfold.asyncio
    async with module.Client(hosts) as client:
        await client.create("/taken")
        await client.create("/taken/child")
        async with await module.persistent_node(client, "/taken") as node:
            waiting = [node.kept(), node.set(b"never")]
            assert await node.now() is None
        for one in waiting:
            with pytest.raises(pinfold.InvalidHandleError):
                await one


async def test_items_are_spread(flavour: Flavour, hosts: str) -> None:
    module = flavour.module
    items = [f"shard-{number}" for number in range(8)]
    async with flavour.open(hosts) as client, flavour.open(hosts) as other:
        mine = await settle(module.partitioner(client, "/shards", "a", items))
        tokens = {}
        while len(tokens) < len(items):
            event = await settle(mine.next())
            assert event.kind is Kind.PARTITION_GAINED
            tokens[event.item] = event.token
        held = await settle(mine.held())
        assert {one.item: one.token for one in held} == tokens
        theirs = await settle(module.partitioner(other, "/shards", "b", iter(items), 1000))
        moved = (await settle(mine.next())).item
        await settle(mine.write(moved, [MultiOp.create("/last")]))
        await settle(mine.release(moved))
        gained = await settle(theirs.next())
        assert (gained.kind, gained.item) == (Kind.PARTITION_GAINED, moved)
        assert gained.token > tokens[moved]
        late = [MultiOp.create("/late")]
        await refused(lambda: mine.write(moved, late), pinfold.ClaimLostError)
        assert await settle(client.exists("/late")) is None
        await settle(theirs.close())
        await settle(mine.close())
        error = await refused(
            lambda: module.partitioner(client, "/shards", "a", ["no/item"]),
            pinfold.InvalidArgumentError,
        )
        assert "no/item" in str(error)
