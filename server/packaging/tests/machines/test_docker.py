"""Builds the images and runs them under Docker and Compose. The tests share one guest."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

import base_images
import guide
import job
import pytest
from guest import Disks, Guest, boot

COMPOSE = "docker compose -f server/packaging/compose.yaml"
SERVERS = "zoo1 zoo2 zoo3"
SERVICES = f"{SERVERS} worker"
"""All services but Prometheus, whose image the guest lacks."""

BUILD_IMAGE, RUN_IMAGE = guide.blocks("The image")[0].splitlines()
BUILD_SERVICES, START_SERVICES = guide.blocks("Compose")[0].splitlines()
DEPLOY_WORKERS = guide.blocks("Compose")[1]


@pytest.fixture(scope="module")
def builder(disks: Disks, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Guest]:
    """Yields a guest that has built both images."""
    with boot(disks, tmp_path_factory.mktemp("docker") / "console.log") as guest:
        guest.run("systemctl start docker")
        for repository, name in base_images.names().items():
            guest.run(f"docker import /root/{repository}.tar {name}")

        guest.run(BUILD_IMAGE)
        assert "compiling the wheel" in guest.run(f"{BUILD_SERVICES} 2>&1")
        yield guest


@pytest.fixture
def guest(builder: Guest) -> Iterator[Guest]:
    """Yields the guest to one test, and then removes that test's containers and volumes."""
    yield builder
    remove_containers_and_volumes(builder)


def remove_containers_and_volumes(guest: Guest) -> None:
    guest.run("docker ps --all --quiet | xargs --no-run-if-empty docker rm --force")
    guest.run("docker volume prune --all --force")


def run_server(guest: Guest, options: str = "") -> None:
    guest.run(RUN_IMAGE.replace("docker run", f"docker run --detach {options}"))
    guest.wait_for("pinfold ls /")


def running_containers(guest: Guest, services: str) -> set[str]:
    """Returns the ID and the start time of each running container of `services`."""
    ids = f"$({COMPOSE} ps --quiet --status running {services})"
    listing = guest.run(f"docker inspect --format '{{{{.Id}}}},{{{{.State.StartedAt}}}}' {ids}")
    return set(listing.split())


def call_console(guest: Guest, route: str, password: str = "", body: str = "") -> int:
    """Returns the HTTP status of a request from the guest to the console's API."""
    command = ["curl", "--silent", "--output", "/dev/null", "--write-out", "%{http_code}"]
    if password:
        command += ["--header", f"Authorization: digest admin:{password}"]
    if body:
        command += ["--json", body]
    return int(guest.run(shlex.join([*command, f"http://127.0.0.1:8080/console/api/{route}"])))


def test_job_that_ends_during_compose_stop_runs_once(guest: Guest) -> None:
    start_until_healthy = f"{START_SERVICES} --wait {SERVICES}"
    guest.run(start_until_healthy)
    job_id = job.start(guest)

    guest.run(f"{job.ANNOUNCE_STOP}\n{COMPOSE} stop")
    statuses = guest.run(f"{COMPOSE} ps --all --format '{{{{.ExitCode}}}}'")

    guest.run(start_until_healthy)
    assert job.result(guest, job_id) == "pinfold"
    assert statuses.split() == ["0"] * 5


def test_deployment_of_the_workers_keeps_the_servers(guest: Guest) -> None:
    guest.run(f"{START_SERVICES} --wait {SERVICES}")
    servers, workers = running_containers(guest, SERVERS), running_containers(guest, "worker")
    assert (len(servers), len(workers)) == (3, 2)

    # An update of the checkout changes the application, and also the servers' image.
    guest.run("echo '# deployed' >> examples/app/tasks.py")
    guest.run("echo 'LABEL updated=true' >> server/packaging/Dockerfile")
    guest.run(DEPLOY_WORKERS)

    assert running_containers(guest, SERVERS) == servers
    assert running_containers(guest, "worker").isdisjoint(workers)
    assert job.run(guest) == "pinfold"

    # The guide warns of this command. It also shows that the servers had a reason to be replaced.
    guest.run(DEPLOY_WORKERS.replace("--no-deps", ""))
    assert not servers <= running_containers(guest, SERVERS)


def test_administrator_can_write_in_the_console(guest: Guest) -> None:
    override, start = guide.blocks("The console")
    guest.write("console.yaml", override)
    guest.run(f"{start.strip()} --detach {SERVERS}")
    guest.wait_for("pinfold ls /")
    assert guest.run("docker port pinfold-zoo1-1 8080") == "127.0.0.1:8080"

    assert call_console(guest, "znode?path=/", password="wrong") == 403
    assert call_console(guest, "znode?path=/") == 401
    create = '[{"op": "create", "path": "/note", "data": ""}]'
    assert call_console(guest, "write", password="PASSWORD", body=create) == 200
    guest.run("pinfold get /note")


def test_backup_survives_the_loss_of_the_volume(guest: Guest) -> None:
    back_up, restore = guide.blocks("Back up a volume")
    run_server(guest)
    guest.run("pinfold create /kept whole")
    guest.run(back_up)

    remove_containers_and_volumes(guest)
    guest.run(restore)
    run_server(guest)
    assert guest.run("pinfold get /kept") == "whole"


def test_any_user_of_group_0_can_use_a_new_volume(guest: Guest) -> None:
    run_server(guest, "--user 1000680000:0")
    guest.run("pinfold create /kept whole")
    owner = guest.run("stat --format %u /var/lib/docker/volumes/pinfold/_data/pinfold.id")
    assert owner == "1000680000"


def test_edit_of_the_application_does_not_compile_pinfold_again(guest: Guest) -> None:
    guest.run("echo '# edited' >> examples/app/tasks.py")
    assert "compiling the wheel" not in guest.run(f"{BUILD_SERVICES} worker 2>&1")

    read = """docker run --entrypoint python pinfold-worker -c 'print(open("tasks.py").read())'"""
    assert guest.run(read).endswith("# edited")
