"""Builds a branch in parallel, and cancels a build when a newer revision arrives."""

import os
from collections import deque
from collections.abc import Iterable
from dataclasses import astuple
from pathlib import Path

import pinfold

app = pinfold.App("/forge")
LOGS = Path(os.environ.get("LOG_DIR", "."))
SOURCES = ["lexer.c", "main.c", "parser.c"]


@app.task
def compile_file(revision: str, path: str) -> str:
    record_log([f"compiling {path} at {revision}", "no warnings"])
    return f"{revision}/{path}.o"


@app.task
def link(objects: list[str]) -> str:
    return " ".join(objects)


# [readme build
@app.task(submit_once=True, key=lambda branch, revision: branch, key_until="finished")
def build(branch: str, revision: str) -> str:
    parts = compile_file.submit_many([(revision, path) for path in SOURCES])
    return link.submit([part.output for part in parts]).output


def start_build(branch: str, revision: str) -> pinfold.Job[str]:
    while (job := build.submit(branch, revision)).existed:  # an older build has the key
        job.cancel("superseded", workflow=True)
    return job


def show_progress(job: pinfold.Job[str]) -> None:
    for counts in job.watch_workflow():
        total = sum(astuple(counts))
        print(f"[{'#' * (20 * counts.done // total):20}] {counts.done} of {total}")
        # readme]


# [readme log
def record_log(lines: Iterable[str]) -> None:
    task = pinfold.current_task()
    last_lines: deque[str] = deque(maxlen=10)
    with (LOGS / f"{task.id}-{task.attempt}.log").open("w") as log:
        for line in lines:
            print(line, file=log)
            last_lines.append(line[:100])
            task.report(list(last_lines))
            # readme]
