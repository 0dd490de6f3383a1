"""An application whose handlers run scripts, and kill only the shell when they are stopped."""

from __future__ import annotations

import asyncio
import os
import subprocess

import pinfold

app = pinfold.App("/hazards")


@app.task
def run(script: str) -> None:
    subprocess.run(script, shell=True, check=True)


@app.task
async def run_async(script: str, clean_up: str = "") -> int:
    shell = await asyncio.create_subprocess_shell(script)
    try:
        return await shell.wait()
    finally:
        if shell.returncode is None:
            shell.kill()
            await shell.wait()
            await (await asyncio.create_subprocess_shell(clean_up)).wait()


@app.task
async def keep_program(script: str) -> None:
    """Starts a program for later jobs, and waits to be stopped."""
    os.posix_spawnp("sh", ["sh", "-c", script], os.environ)  # noqa: ASYNC221 - does not wait
    await asyncio.Event().wait()


@app.task
async def process_id() -> int:
    return os.getpid()
