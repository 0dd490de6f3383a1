"""A Python task that fails once, and then submits a Node task."""

import structlog
from error_reports import add_error_reports
from request_logs import add_request_logs
from traces import add_traces

import pinfold

structlog.configure(
    processors=[structlog.contextvars.merge_contextvars, structlog.processors.JSONRenderer()]
)

app = pinfold.App("/shop")
add_traces(app)
add_error_reports(app)
add_request_logs(app)


@app.task
def charge(order: int) -> str:
    if pinfold.current_task().attempt == 1:
        raise ConnectionError("the bank does not respond")
    structlog.get_logger().info("charged")
    return app.remote("sendReceipt", initial_backoff=0).submit(order).id
