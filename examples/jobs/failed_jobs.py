"""Reacts to failed jobs, and retries them after an outage."""

import pinfold

app = pinfold.App("/billing")
gateway = {"is_up": False}


# [readme
@app.task
def alert(failure: pinfold.JobFailure) -> None:
    print(f"{failure.name} {failure.id}: {failure.reason}")


@app.task(max_attempts=1, on_failure=alert)
def charge(order: int) -> None:
    if not gateway["is_up"]:
        raise ConnectionError("the gateway is down")


def retry_after_outage() -> None:
    after = None
    while page := app.jobs("failed", charge, after=after):
        for info in page:
            if info.error_type == "ConnectionError":
                app.job(info.id).retry()
        after = page[-1].id
    # readme]
