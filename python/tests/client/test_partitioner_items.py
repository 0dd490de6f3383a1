"""The kinds of value that a partitioner accepts as its items."""

from __future__ import annotations

import pytest
from conftest import Flavour, settle


@pytest.mark.parametrize("items", ["eu,us", "", b"eu", b""])
async def test_string_is_not_divided(flavour: Flavour, hosts: str, items: str | bytes) -> None:
    async with flavour.open(hosts) as client:
        with pytest.raises(TypeError, match="items must be a sequence of str"):
            await settle(flavour.module.partitioner(client, "/regions", "a", items))
        assert await settle(client.exists("/regions")) is None


async def test_any_other_iterable_is_accepted(flavour: Flavour, hosts: str) -> None:
    async with flavour.open(hosts) as client:
        items = (name for name in ["eu", "us"])
        member = await settle(flavour.module.partitioner(client, "/regions", "a", items))
        await settle(member.close())
