"""Sees the alerts of elections and partitioners fire and clear in a real Prometheus."""

from __future__ import annotations

import json
import re
import subprocess
import sys

from containers import (
    CONNECT_STRING,
    PACKAGING,
    SERVERS,
    Containers,
    fetch,
    run,
    services,
    wait_until,
)
from prometheus import query, start_prometheus, values

ELECTION = '/say "hi" \\ <b>'
# The shortened duration of the alerts. A hand-over must fit, even if a round of 5 s has seen it.
FOR_SECONDS = 12

PROCESS = """
import sys, threading, pinfold

hosts, election, name, mode = sys.argv[1:]

def consume(item, hold):
    threading.Event().wait() if mode == "hang" else hold.wait_lost()

with pinfold.Client(hosts) as client:
    member = pinfold.partitioner(client, "/shards", name, list("abcdef"), even=True)
    threading.Thread(target=member.run, args=(consume,), daemon=True).start()
    if mode == "lead":
        lead = pinfold.LeaderElection(client, election).run
        threading.Thread(target=lead, args=(lambda term: term.wait_lost(),), daemon=True).start()
    sys.stdin.read()
"""


def firing() -> set[tuple[str, str]]:
    alerts = query('ALERTS{alertstate="firing",alertname=~"Pinfold(ElectionV|Partit|Recipes).*"}')
    return {(it["metric"]["alertname"], it["metric"].get("path", "")) for it in alerts}


def owners() -> set[str]:
    """Returns the owners of the items, or nothing unless each item is with its target."""
    recipe = json.loads(run("pinfold", "holders", "/shards", "--json", "--hosts", CONNECT_STRING))
    items = recipe["items"]
    is_settled = recipe["all_owned"] and all(it["owner"] == it["target"] for it in items)
    return {it["owner"] for it in items if is_settled}


def test_alerts_fire_for_faults_but_not_for_a_deployment(containers: Containers) -> None:
    def start(name: str, mode: str) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-c", PROCESS, CONNECT_STRING, ELECTION, name, mode]
        return containers.start("application", command, stdin=subprocess.PIPE)

    compose = services(PACKAGING / "compose.yaml")
    for host in SERVERS:
        containers.start_server(host, compose[host]["environment"])
    start_prometheus(containers, FOR_SECONDS)
    wait_until(lambda: values("pinfold_serving") == [1, 1, 1])
    processes = {name: start(name, "lead") for name in ("old-1", "old-2")}
    # A server exports a path after a minute of use.
    wait_until(lambda: values("pinfold_election_candidates") == [2, 2, 2])
    wait_until(lambda: values("pinfold_partitioner_settled") == [1, 1, 1])
    check_exposition()

    for number in (1, 2):
        processes.pop(f"old-{number}").communicate()
        processes[f"new-{number}"] = start(f"new-{number}", "lead")
        wait_until(owners, lambda names: names == processes.keys())
    hung = start("hung", "hang")
    wait_until(owners, lambda names: "hung" in names)
    wait_until(lambda: values("pinfold_partitioner_settled") == [1, 1, 1])
    assert query('last_over_time(ALERTS{alertstate="firing",path!=""}[1h])') == []

    for process in processes.values():
        process.communicate()
    wait_until(owners, lambda names: names == {"hung"})
    start("idle", "consume")
    expected = {("PinfoldElectionVacant", ELECTION), ("PinfoldPartitionerUnsettled", "/shards")}
    wait_until(firing, lambda alerts: alerts == expected)
    check_console()

    hung.communicate()
    run("pinfold", "delete", ELECTION, "--hosts", CONNECT_STRING)
    wait_until(firing, lambda alerts: not alerts)


def check_exposition() -> None:
    """Checks the gauges with promtool, and that a caller without the token sees no path."""
    text = fetch("http://zoo1:7000/metrics", Authorization="Bearer example")
    gauges = re.findall(r"^(?:# \w+ )?pinfold_(?:election|partitioner|recipes)_.*\n", text, re.M)
    run("promtool", "check", "metrics", text="".join(gauges))
    anonymous = fetch("http://zoo1:7000/metrics")
    assert 'pinfold_recipes_omitted{reason="access"} 2\n' in anonymous
    assert "path=" not in anonymous


def check_console() -> None:
    """Checks that the console lists the vacant election first. It only listens on loopback."""
    acl = "auth::cdrwa,world:anyone:cdrw"
    run("pinfold", "acl", "/", acl, "--auth", "digest:admin:secret", "--hosts", "zoo1:2181")
    program = (
        "import urllib.request as web; opener = web.build_opener(web.ProxyHandler({})); "
        "opener.addheaders = [('Authorization', 'digest admin:secret')]; "
        "print(opener.open('http://127.0.0.1:8080/console/api/holders').read().decode())"
    )
    listing = json.loads(run("nsenter", "--net=/run/netns/zoo1", sys.executable, "-c", program))
    recipes = [(it["path"], it["clients"]) for it in listing["recipes"]]
    assert recipes == [(ELECTION, 0), ("/shards", 2)]
