"""Runs the Debian package and the workers' unit under systemd. Each test boots a new guest."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import guide
import job
import pytest
from disks import PREVIOUS_PACKAGE
from guest import Disks, Guest, boot

DATA = "/var/lib/private/pinfold"
TLS_SETTINGS = """
secureClientPortAddress=127.0.0.1
secureClientPort=2281
ssl.keyStore.location=/etc/pinfold/server.pem
ssl.trustStore.location=/etc/pinfold/server.pem
"""
CREATE_KEY = (
    "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=localhost "
    "-keyout - > /etc/pinfold/server.pem"
)
START_WORKER = """
cp server/packaging/worker/pinfold-worker.service /etc/systemd/system
systemctl enable --now pinfold-worker
"""
CONNECT_AT_IMPORT = """
import os
if not os.path.exists("/run/database"):
    raise ConnectionRefusedError("the database is not ready")
"""
DATABASE_DELAY_SECONDS = 20
"""Twice the period in which systemd allows five starts by default."""

[INSTALLATION] = guide.blocks("Debian and systemd")
INSTALL, START = INSTALLATION.splitlines()


@pytest.fixture
def guest(disks: Disks, tmp_path: Path) -> Iterator[Guest]:
    with boot(disks, tmp_path / "console.log") as booted:
        yield booted


def test_job_that_ends_during_a_reboot_runs_once(guest: Guest) -> None:
    guest.run(INSTALLATION)
    guest.run(START_WORKER)
    job_id = job.start(guest)

    guest.reboot(first=job.ANNOUNCE_STOP)
    assert job.result(guest, job_id) == "root"

    guest.run("systemctl is-active pinfold-worker && systemctl is-active pinfold")
    guest.run("systemctl stop pinfold-worker pinfold")
    states = guest.attempt("systemctl is-active pinfold-worker pinfold").output
    assert states.split() == ["inactive", "inactive"]


def test_worker_whose_import_fails_at_first_runs_jobs_later(guest: Guest) -> None:
    guest.run(INSTALLATION)
    guest.run(f"echo '{CONNECT_AT_IMPORT}' >> /srv/shop/tasks.py")
    guest.run(f"{START_WORKER}\nsleep {DATABASE_DELAY_SECONDS}")
    assert "the database is not ready" in guest.run("journalctl --unit pinfold-worker")

    guest.run("touch /run/database")
    assert job.run(guest) == "root"


def test_server_starts_only_with_its_disk(guest: Guest) -> None:
    [add_disk] = guide.blocks("A data disk")
    guest.run(INSTALL)
    absent_disk = add_disk.replace("LABEL=pinfold", "LABEL=absent")
    guest.run(absent_disk.replace("nofail", "nofail,x-systemd.device-timeout=3"))
    assert "dependency" in guest.attempt(START).errors
    assert guest.run(f"ls -A {DATA}") == ""

    guest.run("sed -i /LABEL=absent/d /etc/fstab")
    guest.run(add_disk)
    guest.run(START)
    guest.run("pinfold create /kept whole")
    assert guest.run(f"findmnt --noheadings --output LABEL --target {DATA}/pinfold.id") == "pinfold"


def test_server_with_an_account_can_have_a_key_and_a_log_directory(guest: Guest) -> None:
    create_account, give_key = guide.blocks("A private key")
    move_log, override = guide.blocks("A log directory")
    guest.run(INSTALLATION)
    guest.run("pinfold create /kept whole")

    guest.run(create_account)
    guest.run(f"{CREATE_KEY}\necho '{TLS_SETTINGS}' >> /etc/pinfold/zoo.cfg")
    guest.run(give_key)
    assert guest.run("pinfold get /kept") == "whole"

    guest.run(move_log)
    guest.write("/etc/systemd/system/pinfold.service.d/override.conf", override)
    guest.run("systemctl daemon-reload && systemctl start pinfold")
    guest.run("pinfold create /later whole")

    guest.run("systemctl kill --signal KILL pinfold")
    guest.wait_for("pinfold get /kept")
    assert guest.run("pinfold get /later") == "whole"


def test_upgrade_of_the_package_keeps_the_data(guest: Guest) -> None:
    guest.run(f"apt install {PREVIOUS_PACKAGE}\n{START}")
    guest.run("pinfold create /kept whole")

    guest.run(f"{INSTALL} --reinstall\nsystemctl daemon-reload\nsystemctl restart pinfold")
    assert guest.run("pinfold get /kept") == "whole"
    guest.run("test /proc/$(systemctl show --value -p MainPID pinfold)/exe -ef /usr/bin/pinfold")

    guest.reboot(first="pinfold create /later whole")
    assert guest.run("pinfold get /kept") == guest.run("pinfold get /later") == "whole"
