"""Shows how a database uses fencing tokens to reject a write from a stale leader."""

import os
import sqlite3

import pinfold


# [readme
def write(database: sqlite3.Connection, term: pinfold.Leadership, text: str) -> None:
    """Updates the report, unless a leader with a higher token has already written to it."""
    with database:
        changed = database.execute(
            "UPDATE report SET text = ?, token = ? WHERE token <= ?", (text, term.token, term.token)
        )
    print(text, "was written" if changed.rowcount else "was rejected")


# readme]
database = sqlite3.connect(":memory:")
database.execute("CREATE TABLE report (text TEXT, token INTEGER)")
database.execute("INSERT INTO report VALUES ('', 0)")

hosts = os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")
with pinfold.Client(hosts) as ann, pinfold.Client(hosts) as ben:
    first = pinfold.LeaderElection(ann, "/report/leader").campaign(b"ann")
    write(database, first, "ann's report")
    first.resign()  # Simulates a leader that has not noticed that its session expired.

    with pinfold.LeaderElection(ben, "/report/leader").lead(b"ben") as second:
        write(database, second, "ben's report")
        write(database, first, "ann's late report")
