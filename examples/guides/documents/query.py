import sys
import time
from hashlib import sha256
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import urlopen

import pinfold

# [readme
app = pinfold.App("/documents/jobs")
store = app.remote("store", needs=lambda shard, key, text: [shard])
owners: dict[str, pinfold.Owner] = {}


def shard_of(key: str) -> str:
    return f"s{sha256(key.encode()).digest()[0] % 8}"


def follow(latest: dict[str, pinfold.Owner]) -> None:
    global owners
    owners = latest


def get(key: str) -> str | None:
    shard = shard_of(key)
    for _ in range(60):
        try:
            url = f"http://{owners[shard].data.decode()}/{shard}/{quote(key, safe='')}"
            with urlopen(url, timeout=2) as response:
                return str(response.read().decode())
        except (KeyError, OSError) as error:
            if isinstance(error, HTTPError) and error.code == 404:
                return None
            time.sleep(0.5)  # The shard is moving.
    raise TimeoutError(f"no server answers for {shard}")


with pinfold.Client.from_env() as client:
    pinfold.watch_owners(client, "/documents/shards", follow, wait=True)
    key = sys.argv[1]
    if len(sys.argv) > 2:
        store.submit(shard_of(key), key, sys.argv[2]).result()
    print(get(key))
# readme]
app.close()
