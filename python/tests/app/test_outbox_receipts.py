"""Tests that the receipts of an outbox give way whenever that makes room, and only then."""

from __future__ import annotations

import itertools
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

import pytest

import pinfold

DATA_BYTES = 300_000
REMOVAL = "removed outbox receipts early"


class Shop:
    """An application with an outbox on a small server."""

    def __init__(self, path: Path, server: pinfold.Server) -> None:
        self.server = server
        self.client = pinfold.Client(server.address)
        self.app = pinfold.App("/shop", server.address)
        self.connect = partial(sqlite3.connect, path, timeout=60)
        self.outbox = self.app.outbox(self.connect)
        self.outbox.create_table()
        self.ran = list[str]()

        @self.app.task(keep_result=False)
        async def note(text: str) -> None:
            self.ran.append(text)

        self.note = note

    def commit(self, texts: list[str]) -> None:
        with closing(self.connect()) as database, database:
            for text in texts:
                self.note.submit_in(database, text)

    def run(self, texts: list[str]) -> None:
        expected = len(self.ran) + len(texts)
        self.commit(texts)
        self.until(lambda: len(self.ran) >= expected and not self.app.jobs())
        assert len(self.ran) == expected

    def until(self, condition: Callable[[], object]) -> None:
        """Polls a condition, and ages the receipts beyond the seconds in which they must stay."""
        while not condition():
            self.server.step_clock(6_000)
            time.sleep(0.1)

    def receipts(self) -> int:
        return self.client.get_all_children_number("/shop/outbox/receipts")

    def await_checks(self) -> None:
        """Returns once the relay has made a whole check for room. Each one creates probes."""

        def last_probe() -> int:
            return self.client.get("/shop/outbox")[1].pzxid

        for _ in range(2):
            before = last_probe()
            while last_probe() == before:
                self.server.step_clock(6_000)
                time.sleep(0.5)

    def set_quota(self, limit: str) -> None:
        quota = "/zookeeper/quota/shop"
        self.client.create(quota, b"")
        self.client.create(f"{quota}/zookeeper_limits", f"count=-1,bytes=-1=;{limit}".encode())
        self.client.create(f"{quota}/zookeeper_stats", b"count=0,bytes=0")

    def close(self) -> None:
        self.app.close()
        self.client.close()


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Shop]:
    properties = {"pinfold.dataBytes": str(DATA_BYTES), "enforceQuota": "true"}
    with (
        pinfold.Server(properties=properties) as server,
        closing(Shop(tmp_path / "shop.db", server)) as shop,
        shop.app.worker(concurrency=50),
    ):
        shop.run(["small"] * 100)
        yield shop


@pytest.mark.extended
def test_receipts_give_way_each_time_that_a_quota_is_full(
    shop: Shop, caplog: pytest.LogCaptureFixture
) -> None:
    shop.set_quota("countHardLimit=240")
    shop.run(["small"] * 180)
    shop.until(lambda: caplog.text.count(REMOVAL) >= 2)


def test_shortage_spares_the_newest_receipts_and_is_then_forgotten(shop: Shop) -> None:
    # The first data of an empty znode would count with the znode's overhead, and exceed 4 KiB.
    shop.client.create("/ballast", b"x")
    with suppress(pinfold.QuotaExceededError):
        for number in itertools.count():
            shop.client.create(f"/ballast/{number}", b"x" * 10_000)
    # Small enlargements may exceed the limit, so that no removal ends the shortage.
    for size in range(4_000, 60_000, 4_000):
        shop.client.set("/ballast", b"x" * size)
    shop.commit(["refused"])
    shop.until(lambda: shop.receipts() <= 33)
    for name in shop.client.get_children("/ballast")[0]:
        shop.client.delete(f"/ballast/{name}")
    shop.until(lambda: "refused" in shop.ran)
    shop.run(["small"] * 100)
    assert shop.receipts() > 130


@pytest.mark.parametrize(
    ("quota", "size"), [("byteHardLimit=-1", DATA_BYTES), ("byteHardLimit=20000", 20_000)]
)
@pytest.mark.extended
def test_row_that_can_never_fit_removes_no_receipt(shop: Shop, quota: str, size: int) -> None:
    shop.set_quota(quota)
    before = shop.receipts()
    shop.commit(["before", "x" * size, "after"])
    shop.until(lambda: {"before", "after"} <= set(shop.ran))
    shop.await_checks()
    assert shop.receipts() >= before + 2


@pytest.mark.extended
def test_receipts_give_way_to_a_large_row_that_fits_without_them(shop: Shop) -> None:
    shop.run(["small"] * 200)
    shop.run(["x" * (DATA_BYTES - 80_000)])
    assert 100 < shop.receipts() < 200
