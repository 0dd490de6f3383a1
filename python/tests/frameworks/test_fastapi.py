"""The FastAPI examples of the guides."""

import os

import leading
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


def test_lifespan_leads_until_the_shutdown(until):
    with TestClient(leading.api) as client:
        until(lambda: client.get("/leader").json())
    assert not leading.api.state.election.is_leader
