"""Tests the manual's worker for pm2, which keeps a process alive after an unhandled rejection."""

import json
import os
import subprocess
import tempfile
import time
from contextlib import closing

import pytest
from supervised import PATIENCE

import pinfold

EXAMPLE = "frameworks/pm2/worker.mjs"

# Like pm2, this host survives rejections, stays alive, and imports the program.
HOST = """
process.on("unhandledRejection", () => {});
setInterval(() => {}, 1000);
import("./worker.mjs");
"""


def deny_writes(hosts):
    """Makes the example's queue read-only, so that its worker fails."""
    with pinfold.Client(hosts) as client:
        client.create("/greetings", acl=pinfold.READ_ACL)


@pytest.fixture
def pm2(hosts, tmp_path):
    """Yields a function that runs a command of a private pm2 daemon, and returns its output."""
    # The path of the daemon's socket must be short.
    with tempfile.TemporaryDirectory() as home:
        env = os.environ | {
            "PINFOLD_HOSTS": hosts,
            "PM2_HOME": home,
            # Without both of these, pm2 asks its vendor for a newer version.
            "PM2_DISCRETE_MODE": "true",
            "PM2_DISABLE_VERSION_CHECK": "true",
        }

        def run(*arguments):
            command = ["pm2", *arguments]
            return subprocess.check_output(command, cwd=tmp_path, env=env, timeout=PATIENCE)

        yield run
        run("kill")


def test_failed_worker_exits_although_its_host_survives_rejections(hosts, tmp_path, copy_example):
    deny_writes(hosts)
    copy_example(EXAMPLE)
    command = ["node", "--eval", HOST]
    env = os.environ | {"PINFOLD_HOSTS": hosts}
    ended = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, timeout=PATIENCE)
    assert ended.returncode == 1
    assert b"NO_AUTH" in ended.stderr


@pytest.mark.long
def test_worker_runs_and_stops_in_cluster_mode(hosts, pm2, copy_example):
    pm2("start", copy_example(EXAMPLE), "--instances=1", "--kill-timeout=60000")
    with closing(pinfold.App("/greetings", hosts)) as app:
        assert app.remote("greet").submit("Ann").result(PATIENCE) == "Hello, Ann"

    pm2("stop", "all")
    # The session of a killed worker would still exist.
    with pinfold.Client(hosts) as client:
        assert client.get_children("/greetings/master").names == []


@pytest.mark.long
def test_pm2_restarts_a_failed_worker(hosts, pm2, copy_example):
    deny_writes(hosts)
    pm2("start", copy_example(EXAMPLE), "--instances=1")

    deadline = time.monotonic() + PATIENCE
    while json.loads(pm2("jlist"))[0]["pm2_env"]["restart_time"] == 0:
        assert time.monotonic() < deadline, "the worker is still online"
        time.sleep(0.2)
