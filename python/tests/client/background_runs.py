"""Starts a recipe's ``run`` beside the test, on a thread or on a task."""

from __future__ import annotations

import asyncio
from typing import Any

from conftest import Flavour

import pinfold


def start_run(flavour: Flavour, member: Any, work: Any, **options: Any) -> asyncio.Future[None]:
    if flavour.module is pinfold:
        return asyncio.ensure_future(asyncio.to_thread(member.run, work, **options))
    return asyncio.ensure_future(member.run(work, **options))
