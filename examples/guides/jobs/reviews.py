"""Loads a large model only in the processes that run the task which needs it."""

from functools import cache

import pinfold

app = pinfold.App("/reviews")


class Model:
    """Stands in for a model that takes gigabytes of memory."""

    def __init__(self) -> None:
        print("loading the model", flush=True)

    def predict(self, review: str) -> str:
        return "positive" if "good" in review else "negative"


# [readme
@cache
def model() -> Model:
    return Model()


@app.task(time_limit=300)
def classify(review: str) -> str:
    return model().predict(review)


# readme]
@app.task(time_limit=60)
def thank(customer: str) -> str:
    return f"Thank you, {customer}!"
