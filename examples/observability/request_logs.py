"""Adds the job and the ID of the request that caused it to every line that structlog writes."""

from collections.abc import Iterator

from structlog.contextvars import bound_contextvars, get_contextvars

import pinfold


def add_request_logs(app: pinfold.App) -> None:
    @app.on_submit
    def store_request(name: str, metadata: dict[str, str]) -> None:
        if request := get_contextvars().get("request"):
            metadata["request"] = request

    @app.middleware
    def bind_request(task: pinfold.RunningTask) -> Iterator[None]:
        with bound_contextvars(job=task.id, request=task.metadata.get("request")):
            yield
