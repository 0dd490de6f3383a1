"""Tests `watch_owners`, the data of a partitioner's member, and `put_data`."""

from __future__ import annotations

import asyncio
import dataclasses
from typing import Any

import pytest
from conftest import Flavour, refused, settle
from polling import eventually

import pinfold
import pinfold.asyncio

ITEMS = ["x", "y", "z"]
Owners = dict[str, pinfold.Owner]


async def test_watch_follows_the_owners_and_their_data(flavour: Flavour, hosts: str) -> None:
    tables: list[Owners] = []
    module = flavour.module
    async with flavour.open(hosts) as client:
        await settle(module.watch_owners(client, "/shards", tables.append, wait=True))
        assert tables == [{}]
        assert await settle(client.exists("/shards")) is None

        for name, options in ("a", {"data": b"host:80\n\xff"}), ("b", {}):
            member = await settle(module.partitioner(client, "/shards", name, ITEMS, **options))
            gains = [await settle(member.next()) for _ in ITEMS]
            await eventually(lambda: len(tables[-1]) == len(ITEMS))
            data = options.get("data", b"")
            assert tables[-1] == {
                gain.item: pinfold.Owner(id=name, data=data, token=gain.token) for gain in gains
            }
            await settle(member.close())
            await eventually(lambda: tables[-1] == {})
        assert tables[0] is not tables[-1]


async def test_items_share_the_data_of_their_frozen_owner(hosts: str) -> None:
    tables: list[Owners] = [{}]

    async def on_owners(owners: Owners) -> None:
        await asyncio.sleep(0)
        tables.append(owners)

    async with pinfold.asyncio.Client(hosts) as client:
        await pinfold.asyncio.partitioner(client, "/shards", "a", ITEMS, data=b"." * 100_000)
        await pinfold.asyncio.watch_owners(client, "/shards", on_owners)
        await eventually(lambda: len(tables[-1]) == len(ITEMS))
    owners: Any = tables[-1]
    assert owners["x"].data is owners["z"].data
    with pytest.raises(dataclasses.FrozenInstanceError):
        owners["x"].id = "b"


async def test_watch_of_owners_reports_its_end(flavour: Flavour) -> None:
    errors: list[pinfold.Error] = []
    unreadable = [pinfold.Acl(pinfold.Perms.WRITE, "world", "anyone")]
    with pinfold.Server() as server:
        async with flavour.open(server.address) as client:
            await settle(client.create("/shards"))
            await settle(
                flavour.module.watch_owners(client, "/shards", len, on_error=errors.append)
            )
            await settle(client.create("/shards/claims", b"secret", acl=unreadable))
            server.expire_session(client.session_id)
            await eventually(lambda: errors)
    assert isinstance(errors[0], pinfold.NoAuthError)


async def test_put_data_creates_or_replaces(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        for version, value in enumerate([b"one", b"two"]):
            assert await settle(flavour.module.put_data(client, "/a/b", value)) is None
            data, stat = await settle(client.get("/a/b"))
            assert (data, stat.version) == (value, version)


async def test_overlapping_puts_keep_their_order(hosts: str) -> None:
    async with pinfold.asyncio.Client(hosts) as client:
        puts = [pinfold.asyncio.put_data(client, "/a/b", b"%d" % number) for number in range(50)]
        await asyncio.gather(*puts)
        assert (await client.get("/a/b")).data == b"49"


async def test_bad_arguments_are_named(flavour: Flavour, hosts: str) -> None:
    module, invalid = flavour.module, pinfold.InvalidArgumentError
    async with flavour.open(hosts) as client:

        def join(data: object) -> Any:
            return module.partitioner(client, "/shards", "a", ITEMS, data=data)

        def put(data: object) -> Any:
            return module.put_data(client, "/shards", data)

        for call in join, put:
            with pytest.raises(TypeError, match="data"):
                await settle(call("text"))
            with pytest.raises(invalid, match="the data has 1000001 bytes"):
                await settle(call(bytes(1_000_001)))
        with pytest.raises(TypeError, match="callback must be callable"):
            await settle(module.watch_owners(client, "/shards", None))
        await refused(lambda: module.watch_owners(client, "shards", print), invalid)
        await refused(lambda: module.put_data(client, "shards", b""), invalid)
        assert await settle(client.exists("/shards")) is None
