"""Tests the lookups of a tree cache, which the calling thread answers."""

import resource

import pytest
from conftest import refused, settle

import pinfold


async def test_lookups_wake_no_other_thread(flavour, hosts):
    async with flavour.open(hosts) as client:
        await settle(client.create("/color", b"red"))
        cache = await settle(flavour.module.tree_cache(client, "/"))
        before = resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw
        for _ in range(1000):
            assert (await settle(cache.get("/color"))).data == b"red"
            assert await settle(cache.children("/")) == ["color"]
        assert resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw - before < 1000


def test_the_calling_thread_does_not_answer_while_an_event_is_waiting(hosts):
    paths = [f"/{number}" for number in range(100)]
    with pinfold.Client(hosts) as client:
        client.multi([pinfold.MultiOp.create(path) for path in paths])
        cache = pinfold.tree_cache(client, "/")
        for path in paths:
            client.delete(path)
            found = client._native.try_lookup("cache_get", cache._recipe, path)
            assert found in (None, NotImplemented)


async def test_a_lookup_needs_a_path_and_an_open_cache(flavour, hosts):
    async with flavour.open(hosts) as client:
        closed, cache = [await settle(flavour.module.tree_cache(client, "/")) for _ in range(2)]
        with pytest.raises(TypeError, match="path"):
            cache.get(b"/")
        await settle(closed.close())
        await refused(lambda: closed.get("/"), pinfold.InvalidHandleError)
    await refused(lambda: cache.children("/"), pinfold.ClosedError)
