"""The example of the FastAPI guide."""

import os

import orders
from fastapi.testclient import TestClient
from sqlalchemy import create_engine


def test_order_is_paid_in_the_background(work, until):
    engine = create_engine(os.environ["DATABASE_URL"])
    orders.Base.metadata.create_all(engine)
    engine.dispose()
    with TestClient(orders.api) as client:
        paid = f"/orders/{client.post('/orders').json()}/paid"
        assert client.get(paid).json() is False
        with work("orders:app"):
            until(lambda: client.get(paid).json())
        assert client.get("/orders/0/paid").status_code == 404
