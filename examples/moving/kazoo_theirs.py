# mypy: disable-error-code="import-untyped,import-not-found"
# pyright: reportMissingImports=false
"""The kazoo side of docs/zookeeper/clients.md.

This program must print the same output as kazoo_ours.py.
"""

import queue
import sys
from contextlib import suppress
from types import FunctionType
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError
from kazoo.recipe.cache import TreeCache
from kazoo.security import make_digest_acl

seen: queue.SimpleQueue[Any] = queue.SimpleQueue()
done: list[str] = []


def work() -> None:
    done.append("worked")


def create(zk: KazooClient) -> object:
    """Create a znode"""
    return zk.create("/new", b"data")


def create_with_parents(zk: KazooClient) -> object:
    """Create a znode and its missing parents"""
    zk.create("/a/b/c", b"data", makepath=True)

    return zk.get("/a/b/c")[0]


def create_ephemeral(zk: KazooClient) -> object:
    """Create an ephemeral sequential znode"""
    return zk.create("/app/w-", b"", ephemeral=True, sequence=True)


def ensure_path(zk: KazooClient) -> object:
    """Ensure that a path exists"""
    zk.ensure_path("/a/b/c")

    return zk.exists("/a/b/c").version


def exists(zk: KazooClient) -> object:
    """Check whether a znode exists"""
    return zk.exists("/none") is None


def get(zk: KazooClient) -> object:
    """Read a znode's data and Stat"""
    data, stat = zk.get("/app")

    return data, stat.version


def set_if_unchanged(zk: KazooClient) -> object:
    """Write only if the version matches"""
    data, stat = zk.get("/app")
    with suppress(BadVersionError):  # On a conflict, read again and retry.
        zk.set("/app", data + b"!", version=stat.version)

    return zk.get("/app")[0]


def get_children(zk: KazooClient) -> object:
    """List a znode's children"""
    return zk.get_children("/app")


def delete_recursively(zk: KazooClient) -> object:
    """Delete a znode recursively"""
    zk.delete("/app", recursive=True)

    return zk.exists("/app")


def transaction(zk: KazooClient) -> object:
    """Run several operations atomically"""
    transaction = zk.transaction()
    transaction.check("/app", version=0)
    transaction.delete("/app/one")
    transaction.commit()

    return zk.get_children("/app")


def many(zk: KazooClient) -> object:
    """Pipeline several requests"""
    responses = [zk.get_async(path) for path in ("/app", "/app/one")]
    return [response.get()[0] for response in responses]


def access(zk: KazooClient) -> object:
    """Protect a znode with a password"""
    zk.add_auth("digest", "ann:secret")
    acl = make_digest_acl("ann", "secret", all=True)
    zk.create("/private", b"", acl=[acl])

    owner = zk.get_acls("/private")[0][0].id.id
    zk.delete("/private")
    return owner


def watch_once(zk: KazooClient) -> object:
    """Set a one-shot watch"""
    zk.get("/app", watch=seen.put)

    zk.set("/app", b"off")
    return seen.get(timeout=10).path


def watch_data(zk: KazooClient) -> object:
    """Watch a znode's data continuously"""
    zk.DataWatch("/app", lambda data, stat: seen.put(data))

    first = seen.get(timeout=10)
    zk.set("/app", b"off")
    return first, seen.get(timeout=10)


def watch_children(zk: KazooClient) -> object:
    """Watch a znode's children continuously"""
    zk.ChildrenWatch("/app", seen.put)

    first = seen.get(timeout=10)
    zk.create("/app/two", b"")
    return first, sorted(seen.get(timeout=10))


def cache(zk: KazooClient) -> object:
    """Cache a subtree"""
    cache = TreeCache(zk, "/app")
    cache.listen(seen.put)
    cache.start()

    for event in iter(lambda: seen.get(timeout=10), None):
        if event.event_type == event.INITIALIZED:
            return cache.get_data("/app/one").data
    return None


def states(zk: KazooClient) -> object:
    """Listen for session state changes"""
    zk.add_listener(seen.put)

    zk.remove_listener(seen.put)
    return zk.connected


def lock(zk: KazooClient) -> object:
    """Hold a lock"""
    with zk.Lock("/lock", "me"):
        work()

    return done


def lock_in_time(zk: KazooClient) -> object:
    """Acquire a lock with a one-second timeout"""
    lock = zk.Lock("/lock", "me")
    lock.acquire(timeout=1)

    return lock.is_acquired


def contenders(zk: KazooClient) -> object:
    """List the lock holder and the waiting clients"""
    return zk.Lock("/lock").contenders()


def read_lock(zk: KazooClient) -> object:
    """Hold a read lock"""
    with zk.ReadLock("/lock"):
        work()

    return done


def semaphore(zk: KazooClient) -> object:
    """Use a semaphore with three permits"""
    with zk.Semaphore("/pool", max_leases=3):
        work()

    return done


def election(zk: KazooClient) -> object:
    """Run code as the leader"""
    zk.Election("/election", "me").run(work)

    return done


def candidates(zk: KazooClient) -> object:
    """List the candidates in an election"""
    return zk.Election("/election").contenders()


def party(zk: KazooClient) -> object:
    """Join a group and list its members"""
    party = zk.Party("/members", "me")
    party.join()
    return list(party)


def counter(zk: KazooClient) -> object:
    """Add to a counter"""
    counter = zk.Counter("/count")
    counter += 2

    return counter.value


def barrier(zk: KazooClient) -> object:
    """Set, remove and wait for a barrier"""
    barrier = zk.Barrier("/closed")
    barrier.create()
    barrier.remove()
    return barrier.wait(timeout=1)


def put_and_get(zk: KazooClient) -> object:
    """Use a priority queue"""
    queue = zk.Queue("/queue")
    queue.put(b"later", priority=200)
    queue.put(b"now", priority=100)
    return queue.get()


def locking_queue(zk: KazooClient) -> object:
    """Use a queue that keeps an item if its consumer crashes"""
    queue = zk.LockingQueue("/jobs")
    queue.put(b"job")
    item = queue.get(timeout=10)
    queue.consume()

    return item, len(queue)


def partitioner(zk: KazooClient) -> object:
    """Partition items among group members"""
    mine = zk.SetPartitioner("/shards", set=("a", "b"), identifier="me", time_boundary=1)
    mine.wait_for_acquire(10)
    shards = sorted(mine)

    mine.finish()
    return shards


def main(hosts: str) -> None:
    # Every example starts with a fresh tree that contains /app and /app/one.
    functions = [value for value in globals().values() if isinstance(value, FunctionType)]
    for row in (each for each in functions if each.__module__ == __name__ and each.__doc__):
        zk = KazooClient(hosts=hosts)
        zk.start()
        for name in set(zk.get_children("/")) - {"zookeeper"}:
            zk.delete(f"/{name}", recursive=True)
        done.clear()
        zk.create("/app", b"on")
        zk.create("/app/one", b"1")
        print(f"{row.__name__}: {row(zk)}", flush=True)
        zk.stop()
        zk.close()


if __name__ == "__main__":
    main(sys.argv[1])
