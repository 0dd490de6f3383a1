# orders.py
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, HTTPException
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

import pinfold

engine = create_async_engine(os.environ["DATABASE_URL"], pool_pre_ping=True)
Session = async_sessionmaker(engine, expire_on_commit=False)


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    is_paid: Mapped[bool] = mapped_column(default=False)


@asynccontextmanager
async def database(_api: FastAPI | None = None) -> AsyncIterator[None]:
    yield
    await engine.dispose()


# [readme
app = pinfold.App("/orders")
app.lifespan(database)  # in each worker process
api = FastAPI(lifespan=database)  # in each web process


@app.task(max_attempts=5, time_limit=60)
async def charge(order_id: int) -> None:
    async with Session.begin() as session:
        order = await session.get_one(Order, order_id)
        order.is_paid = True


@api.post("/orders", status_code=202)
async def place_order() -> int:
    async with Session.begin() as session:
        session.add(order := Order())
    await charge.submit_async(order.id)  # after the commit, so the worker finds the row
    return order.id


# readme]
@api.get("/orders/{order_id}/paid")
async def is_paid(order_id: int) -> bool:
    async with Session() as session:
        if order := await session.get(Order, order_id):
            return order.is_paid
    raise HTTPException(404)
