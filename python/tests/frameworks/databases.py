"""The database servers of the tests. Each listens only on a Unix socket in its own directory."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
import time
from contextlib import closing
from pathlib import Path

import pymysql


class Postgres:
    def __init__(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="pinfold-pg-"))
        self._run("initdb", "--username=postgres", "--auth=trust", "--no-sync", "--encoding=UTF8")
        self._start("start", "fast")

    def _run(self, *command: str | Path) -> None:
        # PostgreSQL refuses to run as root.
        user = ["unshare", "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []
        variables = os.environ | {"PGDATA": str(self.directory / "data")}
        subprocess.run([*user, *command], env=variables, check=True, stdout=subprocess.DEVNULL)

    def restart(self, mode: str = "fast") -> None:
        """Restarts the server. The mode `immediate` is a crash."""
        self._start("restart", mode)

    def _start(self, verb: str, mode: str) -> None:
        options = f"-c listen_addresses= -c fsync=off -k {self.directory}"
        self._run("pg_ctl", verb, "-m", mode, "-o", options, "-l", self.directory / "log")

    def stop(self) -> None:
        self._run("pg_ctl", "stop", "-m", "immediate")
        shutil.rmtree(self.directory)


class MySql:
    """A server with the database `shop`. It takes seconds to start, so it waits until needed."""

    def __init__(self) -> None:
        self._directory = Path(tempfile.mkdtemp(prefix="pinfold-mysql-"))
        self.socket = self._directory / "socket"
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        log = self._directory / "log.err"
        command = ["mysqld", "--no-defaults", f"--datadir={self._directory / 'data'}"]
        command += [f"--log-error={log}", "--innodb-flush-method=nosync", "--skip-log-bin"]
        command += ["--user=root"] if os.geteuid() == 0 else []
        subprocess.run([*command, "--initialize-insecure"], check=True)
        command += ["--skip-networking", "--mysqlx=OFF", f"--socket={self.socket}"]
        self._process = subprocess.Popen(command)
        while "ready for connections" not in log.read_text():
            assert self._process.poll() is None, log.read_text()
            time.sleep(0.05)
        with closing(pymysql.connect(unix_socket=str(self.socket), user="root")) as connection:
            connection.query("CREATE DATABASE shop")

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        shutil.rmtree(self._directory)
