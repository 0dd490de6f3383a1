"""Reports each failed attempt to the Sentry project that SENTRY_DSN names."""

import logging
from collections.abc import Iterator

import sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration

import pinfold


def add_error_reports(app: pinfold.App) -> None:
    @app.lifespan
    def sentry() -> Iterator[None]:
        # Time limits and crashes pass no middleware, but they are logged.
        sentry_sdk.init(integrations=[LoggingIntegration(event_level=logging.ERROR)])
        yield
        sentry_sdk.flush()

    @app.middleware
    def report_errors(task: pinfold.RunningTask) -> Iterator[None]:
        with sentry_sdk.isolation_scope() as scope:
            scope.set_tags({"task": task.name, "job": task.id, "attempt": task.attempt})
            try:
                yield
            except pinfold.GiveBack:
                raise
            except Exception as error:
                if task.is_last_attempt or not isinstance(error, pinfold.Retry):
                    sentry_sdk.capture_exception()
                raise
