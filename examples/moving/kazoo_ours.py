"""The Pinfold side of docs/zookeeper/clients.md.

Each example matches the function of the same name in kazoo_theirs.py.
"""

import queue
import sys
from contextlib import suppress
from types import FunctionType
from typing import Any

import pinfold
from pinfold import Client, CreateMode, ElectionLayout, LockLayout, MultiOp

seen: queue.SimpleQueue[Any] = queue.SimpleQueue()
done: list[str] = []


def work() -> None:
    done.append("worked")


def create(client: Client) -> object:
    return client.create("/new", b"data").path


def create_with_parents(client: Client) -> object:
    pinfold.ensure_path(client, "/a/b")
    client.create("/a/b/c", b"data")

    return client.get("/a/b/c").data


def create_ephemeral(client: Client) -> object:
    return client.create("/app/w-", b"", CreateMode.EPHEMERAL_SEQUENTIAL).path


def ensure_path(client: Client) -> object:
    pinfold.ensure_path(client, "/a/b/c")

    stat = client.exists("/a/b/c")
    return stat and stat.version


def exists(client: Client) -> object:
    return client.exists("/none") is None


def get(client: Client) -> object:
    data, stat = client.get("/app")

    return data, stat.version


def set_if_unchanged(client: Client) -> object:
    data, stat = client.get("/app")
    with suppress(pinfold.BadVersionError):  # On a conflict, read again and retry.
        client.set("/app", (data or b"") + b"!", stat.version)

    return client.get("/app").data


def get_children(client: Client) -> object:
    return client.get_children("/app").names


def delete_recursively(client: Client) -> object:
    pinfold.delete_tree(client, "/app")

    return client.exists("/app")


def transaction(client: Client) -> object:
    client.multi([MultiOp.check("/app", version=0), MultiOp.delete("/app/one")])

    return client.get_children("/app").names


def many(client: Client) -> object:
    with client.pipeline() as pipeline:
        responses = [pipeline.get(path) for path in ("/app", "/app/one")]
    return [response.result().data for response in responses]


def access(client: Client) -> object:
    client.add_auth("digest", b"ann:secret")
    client.create("/private", b"", acl=pinfold.CREATOR_ACL)

    owner = client.get_acl("/private").acl[0].id
    client.delete("/private")
    return owner


def watch_once(client: Client) -> object:
    client.get("/app", watch=seen.put)

    client.set("/app", b"off")
    return seen.get(timeout=10).path


def watch_data(client: Client) -> object:
    pinfold.watch_data(client, "/app", lambda data, stat: seen.put(data), wait=True)

    first = seen.get(timeout=10)
    client.set("/app", b"off")
    return first, seen.get(timeout=10)


def watch_children(client: Client) -> object:
    pinfold.watch_children(client, "/app", seen.put, wait=True)

    first = seen.get(timeout=10)
    client.create("/app/two")
    return first, seen.get(timeout=10)


def cache(client: Client) -> object:
    cache = pinfold.tree_cache(client, "/app", callback=seen.put)

    one = cache.get("/app/one")
    return one and one.data


def states(client: Client) -> object:
    client.on_state(seen.put)

    return client.state is pinfold.SessionState.CONNECTED


def lock(client: Client) -> object:
    with pinfold.Lock(client, "/lock", layout=LockLayout.KAZOO).hold(b"me"):
        work()

    return done


def lock_in_time(client: Client) -> object:
    hold = pinfold.Lock(client, "/lock", layout=LockLayout.KAZOO).acquire(b"me", timeout=1)

    return hold.held


def contenders(client: Client) -> object:
    return pinfold.Lock(client, "/lock", layout=LockLayout.KAZOO).participants()


def read_lock(client: Client) -> object:
    with pinfold.ReadWriteLock(client, "/lock", layout=LockLayout.KAZOO).read():
        work()

    return done


def semaphore(client: Client) -> object:
    with pinfold.Semaphore(client, "/pool", permits=3).hold():
        work()

    return done


def election(client: Client) -> object:
    election = pinfold.LeaderElection(client, "/election", layout=ElectionLayout.KAZOO)
    election.run(lambda term: work(), b"me")

    return done


def candidates(client: Client) -> object:
    return pinfold.LeaderElection(client, "/election", layout=ElectionLayout.KAZOO).candidates()


def party(client: Client) -> object:
    group = pinfold.Group(client, "/members")
    group.join("me")
    return [member.id for member in group.members()]


def counter(client: Client) -> object:
    return pinfold.Counter(client, "/count").add(2)


def barrier(client: Client) -> object:
    barrier = pinfold.Barrier(client, "/closed")
    barrier.set()
    barrier.remove()
    barrier.wait(timeout=1)

    return not barrier.is_set()


def put_and_get(client: Client) -> object:
    queue = pinfold.PriorityQueue(client, "/queue")
    queue.put(b"later", priority=200)
    queue.put(b"now", priority=100)
    item = queue.try_take()
    return item and item.data


def locking_queue(client: Client) -> object:
    queue = pinfold.LockingQueue(client, "/jobs")
    queue.put(b"job")
    with queue.item(timeout=10) as item:
        data = item.data

    return data, queue.length()


def partitioner(client: Client) -> object:
    mine = pinfold.partitioner(client, "/shards", "me", ["a", "b"])
    change = next(mine)  # Each event names an item to start or to release.

    while len(mine.held()) < 2:
        change = next(mine)
    shards = sorted(item for item, _ in mine.held())
    mine.close()
    return shards if change.item in shards else change


def main(hosts: str) -> None:
    # Every example starts with a fresh tree that contains /app and /app/one.
    functions = [value for value in globals().values() if isinstance(value, FunctionType)]
    for row in (each for each in functions if "client" in each.__annotations__):
        with Client(hosts) as client:
            for name in set(client.get_children("/").names) - {"zookeeper"}:
                pinfold.delete_tree(client, f"/{name}")
            done.clear()
            client.create("/app", b"on")
            client.create("/app/one", b"1")
            print(f"{row.__name__}: {row(client)}", flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
