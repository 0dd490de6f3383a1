"""The program of docs/coordination/znodes.md."""

# [readme connect
import os
from queue import SimpleQueue

import pinfold
from pinfold import CreateMode, MultiOp

client = pinfold.Client(os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181"))
# readme]

# [readme basics
client.create("/demo")
client.create("/demo/color", b"red")
client.set("/demo/color", b"green")
data, stat = client.get("/demo/color")
print((data or b"").decode(), stat.version)  # green 1
print(*client.get_children("/demo").names)  # color

client.delete("/demo/color")
print("present" if client.exists("/demo/color") else "absent")  # absent
# readme]

# [readme kinds
client.create("/demo/web-1", b"10.0.0.7:80", mode=CreateMode.EPHEMERAL)

client.create("/demo/orders")
order = client.create("/demo/orders/o-", b"tea", mode=CreateMode.PERSISTENT_SEQUENTIAL)
print(order.path)  # /demo/orders/o-0000000000
# readme]

# [readme versions
client.create("/demo/stock", b"10")
while True:
    data, stat = client.get("/demo/stock")
    left = int(data or b"0") - 1
    try:
        client.set("/demo/stock", str(left).encode(), version=stat.version)
        break
    except pinfold.BadVersionError:
        continue  # Another client has written in between.
print(left)  # 9
# readme]

# [readme multi
client.multi(
    [
        MultiOp.check("/demo/stock", version=1),
        MultiOp.delete(order.path),
        MultiOp.create("/demo/shipped", b"tea"),
    ]
)
# readme]

# [readme watch
events: SimpleQueue[pinfold.WatchEvent] = SimpleQueue()
client.get("/demo/stock", watch=events.put)
client.set("/demo/stock", b"20")
event = events.get()
print(event.kind.value, event.path)  # data_changed /demo/stock
# readme]

# [readme close
pinfold.delete_tree(client, "/demo")
client.close()
# readme]
