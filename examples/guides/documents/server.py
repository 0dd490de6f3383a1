import logging
import sqlite3
import sys
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote

import pinfold

# [readme
SHARDS = [f"s{number}" for number in range(8)]
app = pinfold.App("/documents/jobs")
owned: dict[str, pinfold.Hold] = {}


def execute(shard: str, statement: str, *values: object) -> list[Any]:
    with closing(sqlite3.connect(f"{shard}.db")) as database, database:
        return database.execute(statement, values).fetchall()


@app.task(name="store", needs=lambda shard, key, text: [shard])
def store(shard: str, key: str, text: str) -> None:
    fenced = "REPLACE INTO documents SELECT ?, ? FROM fence WHERE token = ? RETURNING key"
    if not execute(shard, fenced, key, text, owned[shard].token):
        raise RuntimeError(f"{shard} has a newer owner")


def own(shard: str, hold: pinfold.Hold) -> None:
    execute(shard, "CREATE TABLE IF NOT EXISTS documents (key TEXT PRIMARY KEY, text TEXT)")
    execute(shard, "CREATE TABLE IF NOT EXISTS fence AS SELECT 0 AS token")
    execute(shard, "UPDATE fence SET token = max(token, ?)", hold.token)
    owned[shard] = hold
    try:
        worker.provide(shard, hold)
    finally:
        del owned[shard]


# readme]
class Queries(BaseHTTPRequestHandler):
    """Answers `GET /SHARD/KEY`."""

    def do_GET(self) -> None:
        shard, _, key = unquote(self.path[1:]).partition("/")
        if (hold := owned.get(shard)) is None or not hold.held:
            self.send_error(503)
        elif rows := execute(shard, "SELECT text FROM documents WHERE key = ?", key):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(rows[0][0].encode())
        else:
            self.send_error(404)


logging.basicConfig()
http = ThreadingHTTPServer(("127.0.0.1", 0), Queries)
threading.Thread(target=http.serve_forever, daemon=True).start()
name, address = sys.argv[1], f"127.0.0.1:{http.server_port}".encode()

# [readme run
with app.worker() as worker, pinfold.Client.from_env() as client:
    member = pinfold.partitioner(client, "/documents/shards", name, SHARDS, even=True, data=address)
    member.run(own, stop_on_signals=True)
# readme]
