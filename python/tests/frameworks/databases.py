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
        options = ["--no-defaults", f"--datadir={self._directory / 'data'}"]
        options += ["--innodb-flush-method=nosync", "--skip-log-bin"]
        options += ["--user=root"] if os.geteuid() == 0 else []
        self._initialize(options)

        log.touch()
        options += [f"--log-error={log}", "--skip-networking", f"--socket={self.socket}"]
        self._process = self._serve(options)
        while "ready for connections" not in log.read_text():
            assert self._process.poll() is None, log.read_text()
            time.sleep(0.05)
        with closing(pymysql.connect(unix_socket=str(self.socket), user="root")) as connection:
            connection.query("CREATE DATABASE shop")

    def dump(self, user: str, database: str) -> str:
        """Returns the statements that restore a database."""
        # Tablespaces and GTIDs need an administrator. MariaDB ignores the second option.
        options = ["--no-tablespaces", "--loose-set-gtid-purged=OFF"]
        return self._run_client("mysqldump", user, *options, database)

    def execute(self, user: str, database: str, statements: str) -> None:
        self._run_client("mysql", user, database, statements=statements)

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        shutil.rmtree(self._directory)

    def _initialize(self, options: list[str]) -> None:
        subprocess.run(["mysqld", *options, "--initialize-insecure"], check=True)

    def _serve(self, options: list[str]) -> subprocess.Popen[bytes]:
        return subprocess.Popen(["mysqld", *options, "--mysqlx=OFF"])

    def _run_client(self, program: str, user: str, *arguments: str, statements: str = "") -> str:
        command = [program, "--no-defaults", f"--socket={self.socket}", f"--user={user}"]
        return subprocess.check_output([*command, *arguments], input=statements, text=True)


class MariaDb(MySql):
    """A server from the Debian packages that are unpacked in `PINFOLD_MARIADB`."""

    def __init__(self) -> None:
        super().__init__()
        self._prefix = Path(os.environ["PINFOLD_MARIADB"])
        [libraries] = self._prefix.glob("lib/*-linux-gnu")
        self._variables = os.environ | {"LD_LIBRARY_PATH": str(libraries)}

    def _initialize(self, options: list[str]) -> None:
        command = [self._prefix / "bin/mariadb-install-db", *options, f"--basedir={self._prefix}"]
        command += ["--auth-root-authentication-method=normal", "--skip-test-db"]
        subprocess.run([*command, "--skip-name-resolve"], env=self._variables, check=True)

    def _serve(self, options: list[str]) -> subprocess.Popen[bytes]:
        command = [self._prefix / "sbin/mariadbd", *options, f"--basedir={self._prefix}"]
        return subprocess.Popen(command, env=self._variables)

    def _run_client(self, program: str, user: str, *arguments: str, statements: str = "") -> str:
        name = {"mysql": "mariadb", "mysqldump": "mariadb-dump"}[program]
        path = str(self._prefix / "bin" / name)
        return super()._run_client(path, user, *arguments, statements=statements)
