"""One workflow with a step in each language. Each worker has its language as an ability."""

import pinfold

app = pinfold.App("/shop")


@app.remote
def add(x: int, y: int) -> int:
    raise NotImplementedError


job = add.options(needs=["c"]).submit(0, 1)
for language in ("cpp", "rs", "py", "mjs"):
    job = add.options(needs=[language]).submit(job.output, 1)
print(job.result(60))
