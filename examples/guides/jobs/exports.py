# exports.py
import os
import time

import pinfold

app = pinfold.App("/tutorial")


@app.task(max_attempts=3, time_limit=120)
def export(pages: int) -> str:
    if pages < 1:
        raise pinfold.Fatal("there is nothing to export")
    attempt = pinfold.current_task().attempt
    for page in range(1, pages + 1):
        print(f"process {os.getpid()} writes page {page}", flush=True)
        time.sleep(1)
    return f"attempt {attempt} wrote page {pages}"
