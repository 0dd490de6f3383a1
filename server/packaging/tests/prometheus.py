"""Starts a real Prometheus with the repository's rules, and queries it."""

from __future__ import annotations

import json
import re
from typing import Any
from urllib.parse import quote

import yaml
from containers import PACKAGING, Containers, fetch


def start_prometheus(containers: Containers, for_seconds: int = 1) -> None:
    """Starts Prometheus with the repository's files, in which minutes have become seconds."""
    directory = containers.directory
    rules = re.sub(r"for: \w+", f"for: {for_seconds}s", (PACKAGING / "alerts.yml").read_text())
    (directory / "alerts.yml").write_text(re.sub(r"(seconds\)?) > \d+", r"\1 > 2", rules))
    config = yaml.safe_load((PACKAGING / "prometheus.yml").read_text())
    config["global"] = {"scrape_interval": "1s", "evaluation_interval": "500ms"}
    # This network has no DNS server.
    [discovery] = config["scrape_configs"][1].pop("dns_sd_configs")
    targets = [f"{name}:{discovery['port']}" for name in discovery["names"]]
    config["scrape_configs"][1]["static_configs"] = [{"targets": targets}]
    (directory / "prometheus.yml").write_text(yaml.dump(config))
    command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=series"]
    containers.start("prometheus", [*command, "--web.listen-address=127.0.0.1:9090"], cwd=directory)


def query(expression: str) -> list[Any]:
    text = fetch(f"http://127.0.0.1:9090/api/v1/query?query={quote(expression)}")
    return list(json.loads(text)["data"]["result"]) if text else []


def values(expression: str) -> list[float]:
    return [float(series["value"][1]) for series in query(expression)]
