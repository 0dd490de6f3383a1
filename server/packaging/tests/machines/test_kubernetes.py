"""Runs the manifests and the guide's procedures on a Kubernetes node.

The tests share one cluster. Each starts and ends with three ready servers and two workers.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote

import guide
import job
import node
import pytest
from cluster import CTR, KUBECTL, Cluster, container_id, is_ready
from containers import PACKAGING
from guest import Disks

SERVERS = ["pinfold-0", "pinfold-1", "pinfold-2"]
RESTRICT = "kubectl label namespace pinfold pod-security.kubernetes.io/enforce=restricted"
SNAP_COUNT = 1000
"""The KiB of writes between two snapshots. A backup can only be pruned up to a snapshot."""

INSTALL, EXPORT_HOSTS = guide.blocks("Kubernetes")
HOSTS = EXPORT_HOSTS.strip().removeprefix("export PINFOLD_HOSTS=")
START_WORKERS, UPDATE_WORKERS = guide.blocks("Workers")


@pytest.fixture(scope="module")
def installed(
    system: Path, disks: Disks, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Cluster]:
    """Yields a cluster with the servers, the workers and Prometheus."""
    with node.start(system, disks, tmp_path_factory.mktemp("node") / "console.log") as guest:
        cluster = Cluster(guest)
        install(cluster)
        yield cluster


@pytest.fixture
def cluster(installed: Cluster) -> Cluster:
    """Returns the cluster, on which the job can run again."""
    job.reset(installed.guest)
    return installed


def install(cluster: Cluster) -> None:
    for name in ("statefulset.yaml", "worker/deployment.yaml"):
        manifest = fit_one_node((PACKAGING / name).read_text())
        manifest = manifest.replace("    dataDir=", f"    snapCount={SNAP_COUNT}\n    dataDir=")
        cluster.guest.write(f"server/packaging/{name}", manifest)

    create_namespace, create_objects = INSTALL.split("\n", 1)
    cluster.follow(f"{create_namespace}\n{RESTRICT}\n{create_objects}")
    cluster.follow(START_WORKERS)
    # The node's own commands are short, so they use the Service, through kube-proxy.
    cluster.guest.export("PINFOLD_HOSTS", "pinfold:2181")


def fit_one_node(manifest: str) -> str:
    """Removes the anti-affinity, and lowers the requests for CPU time."""
    manifest = re.sub(r"^      affinity:\n(^        .*\n)+", "", manifest, flags=re.MULTILINE)
    return re.sub(r"requests: { cpu: [^,]+", "requests: { cpu: 100m", manifest)


def containers(cluster: Cluster, app: str) -> set[str]:
    return {container_id(pod) for pod in cluster.pods(app).values()}


def volume(cluster: Cluster, server: str) -> str:
    """Returns the directory of the node that has a server's data."""
    return claimed_directory(cluster, f"data-{server}")


def claimed_directory(cluster: Cluster, claim: str) -> str:
    name = cluster.kubectl(f"get pvc {claim} -o jsonpath={{.spec.volumeName}}")
    return f"{node.MOUNT_POINT}/{name}"


def write_until_snapshot(cluster: Cluster, server: str) -> None:
    """Waits until `server` has a snapshot of a write that this function has made."""
    value = "$(printf %100000s x)"
    cluster.follow("pinfold create /filler")
    is_included = f"pinfold snapshot dump {volume(cluster, server)} | grep --count /filler"
    cluster.follow(f'until {is_included}; do pinfold set /filler "{value}"; done')


def run_backup(cluster: Cluster, name: str) -> set[str]:
    """Runs the CronJob once, and returns the names of the backup's log files."""
    cluster.kubectl(f"create job {name} --from=cronjob/pinfold-backup")
    cluster.kubectl(f"wait job {name} --for=condition=Complete --timeout=4m")
    return backup_log(cluster)


def backup_log(cluster: Cluster) -> set[str]:
    folder = f"{claimed_directory(cluster, 'pinfold-backups')}/zoo"
    return set(cluster.follow(f"ls {folder}/log").split())


def patch_backup(cluster: Cluster, path: str, value: object) -> None:
    patch = json.dumps([{"op": "add", "path": path, "value": value}])
    cluster.kubectl(f"patch cronjob pinfold-backup --type=json --patch '{patch}'")


def scale_workers(cluster: Cluster, count: int) -> None:
    """Waits until `count` workers are ready, and the others have exited."""
    cluster.kubectl(f"scale deployment pinfold-worker --replicas={count}")
    cluster.kubectl("rollout status deployment pinfold-worker")
    for name, pod in cluster.pods("pinfold-worker").items():
        if "deletionTimestamp" in pod["metadata"]:
            cluster.kubectl(f"wait pod {name} --for=delete")


def assert_ensemble_has(cluster: Cluster, path: str) -> None:
    """Checks that three servers are ready and vote, and that each of them has the znode."""
    pods = cluster.pods("pinfold")
    assert [name for name, pod in pods.items() if is_ready(pod)] == SERVERS
    cluster.kubectl("exec pinfold-0 -- pinfold members --check")
    assert [cluster.read(server, path) for server in SERVERS] == ["whole"] * 3


def test_job_runs_beside_the_variables_of_the_service(cluster: Cluster) -> None:
    cluster.follow("pinfold create /installed whole")
    assert_ensemble_has(cluster, "/installed")
    assert job.run(cluster.guest) == "pinfold"

    for app in ("pinfold", "pinfold-worker"):
        for container in containers(cluster, app):
            assert "PINFOLD_PORT=tcp://" in cluster.follow(f"{CTR} containers info {container}")
        assert not re.search(r"PINFOLD_\w+", cluster.kubectl(f"logs -l app={app} --tail=-1"))


def test_prometheus_finds_the_servers_the_workers_and_the_queue(cluster: Cluster) -> None:
    for query in [
        'sum(up{job="pinfold"}) == 3',
        'sum(up{job="pinfold-workers"}) == 2',
        'pinfold_queue_due_jobs{queue="/shop"}',
    ]:
        url = f"http://pinfold-prometheus:9090/api/v1/query?query={quote(query)}"
        cluster.guest.wait_for(f"curl --silent '{url}' | grep value")


def test_rolling_update_of_the_servers_keeps_the_lock_and_the_job(cluster: Cluster) -> None:
    [update] = guide.blocks("Rolling updates")
    servers, workers = containers(cluster, "pinfold"), containers(cluster, "pinfold-worker")

    # A new pod is ready once the leader has its address. If all servers shared one cache, the
    # others would have the address too, and the update would be safe without the `preStop` sleep.
    for server in SERVERS[:2]:
        cluster.bypass_dns_cache(cluster.pods("pinfold")[server])

    with cluster.holding_lock(HOSTS):
        job_id = job.start(cluster.guest)
        cluster.follow(update)
        assert job.finish(cluster.guest, job_id) == "pinfold"

    assert containers(cluster, "pinfold").isdisjoint(servers)
    assert containers(cluster, "pinfold-worker") == workers


def test_job_that_ends_during_an_update_of_the_workers_runs_once(cluster: Cluster) -> None:
    repository = "docker.io/library/pinfold-worker"
    cluster.follow(f"{CTR} images tag {repository}:latest {repository}:2")
    old = set(cluster.pods("pinfold-worker"))

    with cluster.holding_lock(HOSTS):
        job_id = job.start(cluster.guest)
        cluster.follow(UPDATE_WORKERS)
        left = [pod for name, pod in cluster.pods("pinfold-worker").items() if name in old]
        assert left, "the job's pod has not waited for it"
        assert all("deletionTimestamp" in pod["metadata"] for pod in left)
        assert job.finish(cluster.guest, job_id) == "pinfold"

    cluster.kubectl(f"wait pod {' '.join(old)} --for=delete")


def test_killed_leader_returns_with_its_data_and_blocks_evictions(cluster: Cluster) -> None:
    cluster.follow("pinfold create /killed whole")
    leader = json.loads(cluster.follow(f"pinfold leader --json --hosts {HOSTS}"))
    victim, other = SERVERS[leader["id"] - 1], SERVERS[leader["id"] % 3]
    before = cluster.pods("pinfold")[victim]
    identity = f"stat --format '%n %i %w' {volume(cluster, victim)}/pinfold.id"
    file = cluster.follow(identity)

    with cluster.holding_lock(HOSTS):
        # The new pod cannot start until the node is uncordoned.
        cluster.follow("kubectl cordon guest")
        kill = f"{CTR} tasks kill --signal KILL {container_id(before)}"
        cluster.follow(f"{kill}\n{KUBECTL} delete pod {victim} --now")
        cluster.kubectl("wait pdb pinfold --for=jsonpath={.status.currentHealthy}=2")
        refusal = cluster.evict(other)

        cluster.follow("kubectl uncordon guest")
        cluster.kubectl("wait pdb pinfold --for=jsonpath={.status.currentHealthy}=3 --timeout=2m")

    assert "would violate the pod's disruption budget" in refusal
    assert '"Success"' in cluster.evict(other)
    assert cluster.pods("pinfold")[victim]["status"]["podIP"] != before["status"]["podIP"]
    assert cluster.follow(identity) == file
    assert_ensemble_has(cluster, "/killed")


def test_server_with_a_new_volume_copies_the_data(cluster: Cluster) -> None:
    [replace] = guide.blocks("Replace a lost volume")
    cluster.follow("pinfold create /replaced whole")
    lost = volume(cluster, "pinfold-1")

    with cluster.holding_lock(HOSTS):
        cluster.follow(f"find {lost} -delete")
        cluster.follow(replace)

    assert volume(cluster, "pinfold-1") != lost
    assert_ensemble_has(cluster, "/replaced")


def test_job_that_exceeds_the_memory_limit_fails_alone(cluster: Cluster) -> None:
    # With one worker, both jobs run in the same container.
    scale_workers(cluster, 1)
    worker = containers(cluster, "pinfold-worker")

    with cluster.holding_lock(HOSTS):
        job_id = job.start(cluster.guest)
        error = job.leak(cluster.guest)
        assert job.finish(cluster.guest, job_id) == "pinfold"

    assert "memory" in error
    assert containers(cluster, "pinfold-worker") == worker
    scale_workers(cluster, 2)


def test_restore_returns_all_servers_to_a_pruned_backup(cluster: Cluster) -> None:
    [back_up] = guide.blocks("Back up the servers")
    cluster.follow("pinfold create /restored early")
    cluster.follow(back_up)
    # A scheduled backup would include later writes.
    patch_backup(cluster, "/spec/suspend", True)
    oldest = backup_log(cluster)

    write_until_snapshot(cluster, "pinfold-0")
    assert run_backup(cluster, "second-backup") > oldest, "the manifest keeps a week of history"

    cluster.follow("pinfold set /restored whole")
    assert cluster.read("pinfold-0", "/restored") == "whole"
    command = ["pinfold", "backup", "/data", "/backups/zoo", "--keep=1ms"]
    patch_backup(cluster, "/spec/jobTemplate/spec/template/spec/containers/0/command", command)
    assert min(oldest) not in run_backup(cluster, "pruning-backup")
    cluster.follow("pinfold set /restored damaged")

    for step in guide.blocks("Restore a backup"):
        cluster.follow(step)

    assert_ensemble_has(cluster, "/restored")
    assert job.run(cluster.guest) == "pinfold"

    # The old ensemble's folder would refuse a backup of the new one.
    cluster.kubectl("delete job first-backup --ignore-not-found")
    cluster.follow(back_up)
    cluster.kubectl("delete cronjob,job --all")


def test_one_server_grows_to_three_with_its_data(cluster: Cluster) -> None:
    start_one, grow = guide.blocks("Start with one server")
    scale_workers(cluster, 0)
    cluster.kubectl("delete statefulset pinfold")
    cluster.kubectl("delete pod,pvc -l app=pinfold --now")

    cluster.follow(start_one)
    assert list(cluster.pods("pinfold")) == ["pinfold-0"]
    cluster.guest.wait_for("pinfold create /grown whole")
    scale_workers(cluster, 2)

    cluster.follow(grow)
    assert_ensemble_has(cluster, "/grown")
    assert job.run(cluster.guest) == "pinfold"
