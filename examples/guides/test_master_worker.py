"""Follows docs/coordination/master-worker.md in one shell."""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
PATIENCE_SECONDS = 90


def test_guide_survives_its_three_failures(tmp_path: Path) -> None:
    shutil.copy(ROOT / "examples/05-master-worker/master_worker.py", tmp_path)
    guide = (ROOT / "docs/coordination/master-worker.md").read_text()
    variables = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    options: dict[str, Any] = {"cwd": tmp_path, "env": variables, "text": True}
    shell = subprocess.Popen(["bash"], stdin=subprocess.PIPE, start_new_session=True, **options)
    try:
        for kind, block in re.findall(r"```(sh|console)\n(.*?)```", guide, re.DOTALL):
            if kind == "sh":
                print(block, file=shell.stdin, flush=True)
                continue
            # A reader repeats a command until it shows what the guide expects.
            for command, expected in re.findall(r"\$ (.*)\n([^$]*)", block):
                deadline, seen = time.monotonic() + PATIENCE_SECONDS, ""
                while seen.strip() != expected.strip():
                    assert time.monotonic() < deadline, f"{command} prints {seen!r}"
                    time.sleep(0.1)
                    run = subprocess.run(command, shell=True, stdout=subprocess.PIPE, **options)
                    seen = run.stdout
    finally:
        os.killpg(shell.pid, signal.SIGKILL)
        shell.communicate()
