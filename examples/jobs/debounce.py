"""Indexes a document once its edits have paused."""

import pinfold

app = pinfold.App("/search")


# [readme
@app.task(key=lambda document, text: document, replace=True, delay=5)
def index(document: str, text: str) -> int:
    return len(text.split())
    # readme]
