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


def print_failures() -> None:
    after = None
    while page := app.jobs("failed", charge, after=after):
        for info in page:
            print(info.id, info.args, info.error_type)
        after = page[-1].id


# readme]
# [readme incident
def begin_outage() -> None:
    charge.pause()
    print(f"{charge.counts().failed} jobs have failed")


def retry_after_outage() -> None:
    charge.set_limit(max_running=5)
    charge.retry_failed(error_type="ConnectionError")
    charge.run_delayed(error_type="ConnectionError")
    charge.resume()
    # readme]
