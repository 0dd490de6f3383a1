"""Checks the alert rules with their real thresholds, on series that promtool makes up."""

from __future__ import annotations

import re
from pathlib import Path

import yaml
from containers import PACKAGING, ROOT, run

RULES = [
    rule
    for group in yaml.safe_load((PACKAGING / "alerts.yml").read_text())["groups"]
    for rule in group["rules"]
]

# For each alert, the values of its series: first healthy, then faulty. `+60` grows every minute.
CASES: dict[str, dict[str, tuple[object, object]]] = {
    "ServerDown": {"up": (1, 0)},
    "ServerNotServing": {"pinfold_serving": (1, 0)},
    "VotersMissing": {"pinfold_missing_voters": (0, 1)},
    "FollowerLagging": {"pinfold_follower_lag_seconds": (0.1, 60)},
    "DiskStalled": {"pinfold_stalled": (0, 1)},
    "DiskFilling": {"pinfold_disk_free_bytes": (20, 10), "pinfold_disk_size_bytes": (100, 100)},
    "DataLimitNear": {"pinfold_data_bytes": (70, 80), "pinfold_data_limit_bytes": (100, 100)},
    "WritesRejected": {"pinfold_rejected_writes_total": (7, "7+1")},
    "FilesRepaired": {"pinfold_repairs_total": (1, "0+1")},
    "CertificateExpiring": {"pinfold_certificate_expiry_timestamp_seconds": (2e6, 1e6)},
    "BackupOld": {"pinfold_backup_last_success_timestamp_seconds": (-80_000, -100_000)},
    "BackupSourceStopped": {"pinfold_backup_source_running": (1, 0)},
    "QueueBacklog": {
        "pinfold_queue_oldest_due_job_age_seconds": (600, "0+60"),
        "pinfold_queue_paused": (1, 0),
    },
    "QueueWithoutWorkers": {
        "pinfold_queue_due_jobs": (0, 1),
        "pinfold_queue_workers": (0, 0),
        "pinfold_queue_paused": (0, 0),
    },
    "QueueWithoutMaster": {"pinfold_queue_slots": (0, 4), "pinfold_queue_has_master": (0, 0)},
    "JobsFailing": {
        "pinfold_queue_failures_total": (3, "0+1"),
        "pinfold_queue_failed_jobs": (3, 3),
    },
    "QueuesOmitted": {"pinfold_queues_omitted": (0, 1)},
    "WorkerNotReady": {"pinfold_worker_ready": (1, 0)},
    "WorkerCrashing": {"pinfold_worker_child_restarts_total": (9, "0+1")},
}


def test_each_alert_fires_for_its_fault_only(tmp_path: Path) -> None:
    assert [f"Pinfold{name}" for name in CASES] == [rule["alert"] for rule in RULES]
    inputs, expected = [], []
    for name, series in CASES.items():
        # Each case has labels of its own, which keep it apart from the others.
        for state, label in enumerate((f"{name}-healthy", name)):
            labels = f'job="pinfold",queue="{label}",reason="{label}"'
            for metric, values in series.items():
                inputs.append({"series": f"{metric}{{{labels}}}", "values": samples(values[state])})
        expected.append({"labels": f'{{alertname="Pinfold{name}",case="{name}"}}', "value": 1})
    firing = 'ALERTS{alertstate="firing"}'
    for source in ("queue", "reason"):
        firing = f'label_replace({firing}, "case", "$1", "{source}", "(.+)")'
    query = f"count by (alertname, case) ({firing})"
    check = {"expr": query, "eval_time": "62m", "exp_samples": expected}
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [check]}
    file = tmp_path / "tests.yml"
    file.write_text(yaml.dump({"rule_files": [str(PACKAGING / "alerts.yml")], "tests": [test]}))
    run("promtool", "test", "rules", file)


def samples(value: object) -> str:
    return f"{value}x62" if "+" in str(value) else f"{value}+0x62"


def test_each_alert_links_to_an_existing_section() -> None:
    for rule in RULES:
        page, anchor = rule["annotations"]["runbook_url"].split("#")
        titles = re.findall(r"^## (.*)", (ROOT / page).read_text(), re.MULTILINE)
        assert anchor in [title.lower().replace(" ", "-") for title in titles], rule["alert"]
        assert rule["alert"] in (ROOT / "docs/servers/alerts.md").read_text()


def test_promtool_accepts_the_configuration() -> None:
    run("promtool", "check", "config", PACKAGING / "prometheus.yml")
