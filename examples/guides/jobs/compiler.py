"""Compiles a C file in a job."""

import os
import subprocess
from pathlib import Path

import pinfold

app = pinfold.App("/builds")


# [readme
@app.task(time_limit=600)
def build(source: str, target: str) -> None:
    task = pinfold.current_task()
    partial = Path(f"{target}.{task.id}.{task.token}")
    try:
        subprocess.run(
            ["cc", "-c", source, "-o", partial],
            check=True,
            capture_output=True,
            env={"PATH": os.environ["PATH"]},
        )
        partial.replace(target)
    except subprocess.CalledProcessError as error:
        # This status means that the source has a mistake.
        if error.returncode == 1:
            raise pinfold.Fatal(error.stderr[-500:].decode(errors="replace")) from error
        raise
    finally:
        partial.unlink(missing_ok=True)


# readme]
