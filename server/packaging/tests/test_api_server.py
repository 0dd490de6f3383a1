"""Submits the manifests to a real API server. `cargo x test guides -- kubernetes` runs this."""

from __future__ import annotations

import json
import ssl
import subprocess
import urllib.error
import urllib.request
from typing import Any

from containers import Containers, manifests, run, wait_until

TOKEN = "test"
CONTROLLERS = ("CronJob", "Deployment", "StatefulSet")
API_SERVER = [
    "kube-apiserver",
    "--bind-address=127.0.0.1",
    "--advertise-address=10.0.0.100",
    "--etcd-servers=http://127.0.0.1:2379",
    "--cert-dir=.",
    "--token-auth-file=tokens",
    "--service-account-issuer=https://localhost",
    "--service-account-key-file=key.pem",
    "--service-account-signing-key-file=key.pem",
    "--service-cluster-ip-range=10.1.0.0/24",
    # Without a controller manager, a namespace has no service account.
    "--disable-admission-plugins=ServiceAccount",
]


def call(containers: Containers, path: str, body: Any = None) -> tuple[int, str]:
    """Returns the status and the body of a response. The status is 0 if there is none."""
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"https://127.0.0.1:6443{path}", data, headers)
    try:
        context = ssl.create_default_context(cafile=containers.directory / "apiserver.crt")
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        with urllib.request.build_opener(*handlers).open(request, timeout=30) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError as error:
        return 0, str(error)


def create(containers: Containers, item: Any) -> tuple[int, str]:
    group = "/api/v1" if item["apiVersion"] == "v1" else f"/apis/{item['apiVersion']}"
    plural = f"{item['kind'].lower()}s".replace("ys", "ies")
    return call(containers, f"{group}/namespaces/pinfold/{plural}?fieldValidation=Strict", item)


def pod_of(controller: Any) -> Any:
    """Returns a pod as a Deployment, a StatefulSet or a CronJob would create it."""
    spec = controller["spec"].get("jobTemplate", controller)["spec"]
    name = controller["metadata"]["name"]
    claims = [claim["metadata"]["name"] for claim in spec.get("volumeClaimTemplates", [])]
    volumes = [{"name": it, "persistentVolumeClaim": {"claimName": it}} for it in claims]
    pod = spec["template"]["spec"]
    pod = pod | {"volumes": pod.get("volumes", []) + volumes}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": pod}


def test_restricted_namespace_accepts_every_object_and_pod(containers: Containers) -> None:
    directory = containers.directory
    (directory / "tokens").write_text(f"{TOKEN},test,1,system:masters\n")
    run("openssl", "genrsa", "-out", directory / "key.pem", "2048")
    containers.start("etcd", ["etcd"], cwd=directory)
    containers.start("api-server", API_SERVER, cwd=directory, stdout=subprocess.DEVNULL)
    wait_until(lambda: call(containers, "/readyz"), lambda response: response[0] == 200)
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    namespace = {"metadata": {"name": "pinfold", "labels": labels}}
    assert call(containers, "/api/v1/namespaces", namespace)[0] == 201

    # Only a cluster with KEDA knows the autoscaler's kind.
    objects = [item for (kind, _), item in manifests().items() if kind != "ScaledObject"]
    pods = [pod_of(item) for item in objects if item["kind"] in CONTROLLERS]
    assert len(pods) == 4
    for item in objects + pods:
        status, text = create(containers, item)
        assert status == 201, text

    del pods[0]["spec"]["securityContext"]["seccompProfile"]
    status, text = create(containers, pods[0] | {"metadata": {"name": "unconfined"}})
    assert status == 403
    assert "violates PodSecurity" in text
