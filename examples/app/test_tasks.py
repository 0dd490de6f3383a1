from collections.abc import Callable

from tasks import add, app

import pinfold


def test_add(pinfold_worker: Callable[[pinfold.App], object]) -> None:
    pinfold_worker(app)
    assert add.submit(1, 2).result(timeout=30) == 3
