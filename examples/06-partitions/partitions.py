"""Consumes three partitions. The second consumer continues from the first one's checkpoints."""

import sys

import pinfold

ITEMS = ["p0", "p1", "p2"]


def consume(client: pinfold.Client, name: str, end: int) -> None:
    """Processes each partition up to the offset `end`."""
    member = pinfold.partitioner(client, "/consumers", name, ITEMS, even=True)
    processed: list[tuple[str, int]] = []
    finished: set[str] = set()

    def work(item: str, hold: pinfold.Hold) -> None:
        path = f"/offsets/{item}"
        pinfold.ensure_path(client, path)
        for offset in range(int(client.get(path).data or b"0"), end):
            if not hold.held:
                return
            processed.append((item, offset))
            # The server rejects this write if the partition has another owner.
            hold.write([pinfold.MultiOp.set(path, b"%d" % (offset + 1))])

        # A service would instead wait for more records, until a signal stops it.
        finished.add(item)
        if len(finished) == len(ITEMS):
            member.stop()
        hold.wait_lost()

    # `run` calls its function on a thread for each partition that this member owns.
    member.run(work, stop_on_signals=True)
    print(name, "processed", len(processed), "records")


def main(hosts: str) -> None:
    with pinfold.Client(hosts, renew_session=True) as client:
        consume(client, "A", 3)
        consume(client, "B", 5)
        pinfold.delete_tree(client, "/offsets")
    print("done")


if len(sys.argv) > 1:
    main(sys.argv[1])
else:
    with pinfold.Server() as server:
        main(server.address)
