from pathlib import Path

import pinfold

app = pinfold.App("/shop")  # servers from hosts= or PINFOLD_HOSTS


@app.task(max_attempts=5, time_limit=60)
def add(x: int, y: int) -> int:
    return x + y


@app.task(retry_on=())
def read_order() -> str:
    return Path("order.txt").read_text()


if __name__ == "__main__":
    print(add.submit(1, 2).result(timeout=30))
