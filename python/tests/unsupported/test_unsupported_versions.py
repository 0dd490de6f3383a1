"""Libraries that are older than their minimums: Django 3.2, Pydantic 1.10 and SQLAlchemy 1.4.

`cargo x test frameworks` installs them and runs this file.
"""

import importlib
import sqlite3
from contextlib import closing

import pydantic
import pytest
import sqlalchemy
import sqlalchemy.orm

import pinfold


class Order(pydantic.BaseModel):
    id: int


class Refund(pydantic.BaseModel):
    id: int


@pytest.fixture
def app(hosts):
    serializer = {Order: (Order.dict, Order.parse_obj)}
    with closing(pinfold.App("/shop", hosts, serializer=serializer)) as app:
        yield app


def test_serializer_converts_a_pydantic_1_argument_and_result(app):
    received = []

    @app.task
    def split(order: Order) -> list[Order]:
        received.append(order)
        return [order, Order(id=order.id + 1)]

    with app.worker():
        result = split.submit(Order(id=7)).result()

    assert [(type(order), order.id) for order in received] == [(Order, 7)]
    assert [(type(order), order.id) for order in result] == [(Order, 7), (Order, 8)]


def test_submit_refuses_a_pydantic_1_model_that_the_serializer_lacks(app):
    @app.task
    def annotated(refund: Refund) -> None: ...

    for task in (annotated, app.remote("untyped")):
        with pytest.raises(TypeError, match="use Pydantic 2, or the App's serializer"):
            task.submit(Refund(id=7))
    assert app.jobs() == []


def test_outbox_names_the_minimum_of_sqlalchemy(app, tmp_path):
    path = tmp_path / "shop.db"
    engine = sqlalchemy.create_engine(f"sqlite:///{path}")
    message = r"needs SQLAlchemy 2\.0 or later, not 1\.4"
    with pytest.raises(RuntimeError, match=message):
        app.outbox(engine)

    # The program can still use a plain driver.
    app.outbox(lambda: sqlite3.connect(path)).create_table()
    for target in (sqlalchemy.orm.Session(engine), engine.connect()):
        with target, pytest.raises(RuntimeError, match=message):
            app.remote("ship").submit_in(target, 7)


def test_import_names_the_minimum_of_django():
    with pytest.raises(ImportError, match=r"needs Django 4\.2 or later, not 3\.2"):
        importlib.import_module("pinfold.django")
