"""The arguments and handlers of the tasks. The variable BENCH_CASE selects one of `CASES`."""

import json
import os
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timezone
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple
from uuid import UUID

from pydantic import BaseModel, Field


class Line(BaseModel):
    sku: str
    quantity: int
    price: Decimal
    note: str | None = None


class Order(BaseModel):
    id: UUID
    placed: datetime
    customer: str
    lines: list[Line]


class LooseOrder(Order):
    details: dict[str, Any]


class CheckedLine(BaseModel):
    sku: str = Field(min_length=1, max_length=20)
    quantity: int = Field(gt=0)
    price: Decimal = Field(ge=0)
    note: str | None = None


class Card(BaseModel):
    kind: Literal["card"] = "card"
    token: str


class Invoice(BaseModel):
    kind: Literal["invoice"] = "invoice"
    days: int


class CheckedOrder(BaseModel):
    id: UUID
    payment: Annotated[Card | Invoice, Field(discriminator="kind")]
    lines: list[CheckedLine]


@dataclass
class Item:
    sku: str
    quantity: int
    price: Decimal
    note: str | None = None


@dataclass
class Basket:
    id: int
    lines: list[Item]


def line_fields(size: int) -> list[dict[str, Any]]:
    """Returns the fields of `size` lines, of which every fifth has a note."""
    lines = [
        {"sku": f"SKU-{index:06}", "quantity": 1 + index % 7, "price": Decimal(index) / 100}
        for index in range(size)
    ]
    for line in lines[::5]:
        line["note"] = "leave at the door"
    return lines


def texts(count: int, size: int) -> list[str]:
    return [str(index).ljust(size, "x") for index in range(count)]


def orders(count: int, size: int) -> list[Order]:
    lines, placed = [Line(**it) for it in line_fields(size)], datetime.now(timezone.utc)
    ids = [UUID(int=index) for index in range(count)]
    return [Order(id=it, placed=placed, customer="c-1042", lines=lines) for it in ids]


def loose_orders(count: int, size: int) -> list[LooseOrder]:
    return [LooseOrder(**dict(it), details={"basket": it.id}) for it in orders(count, size)]


def checked_orders(count: int, size: int) -> list[CheckedOrder]:
    lines, payment = [CheckedLine(**it) for it in line_fields(size)], Card(token="t-77")
    return [CheckedOrder(id=UUID(int=it), payment=payment, lines=lines) for it in range(count)]


def baskets(count: int, size: int) -> list[Basket]:
    lines = [Item(**it) for it in line_fields(size)]
    return [Basket(index, lines) for index in range(count)]


def numbers(count: int, size: int) -> list[list[int]]:
    return [list(range(index, index + size)) for index in range(count)]


def dicts(count: int, size: int) -> list[list[dict[str, Any]]]:
    rows = [{**it, "price": float(it["price"])} for it in line_fields(size)]
    return [[{"id": index}, *rows[1:]] for index in range(count)]


def upper(payload: str) -> str:
    return payload.upper()


def total_of_order(order: Order) -> str:
    return f"{order.id} {order.lines[-1].price * len(order.lines)}"


def total_of_loose_order(order: LooseOrder) -> str:
    return f"{order.details['basket']} {order.lines[-1].price * len(order.lines)}"


def total_of_checked_order(order: CheckedOrder) -> str:
    return f"{order.id} {order.payment.kind} {order.lines[-1].price * len(order.lines)}"


def total_of_basket(basket: Basket) -> str:
    return f"{basket.id} {basket.lines[-1].price * len(basket.lines)}"


def sum_of_numbers(values: list[int]) -> str:
    return str(sum(values))


def ends_of_rows(rows: Any) -> str:
    return f"{rows[0]} {rows[-1]} {len(rows)}"


def dump_basket(basket: Basket) -> str:
    lines = [{**vars(it), "price": str(it.price)} for it in basket.lines]
    return json.dumps({"id": basket.id, "lines": lines})


def load_basket(text: str) -> Basket:
    data = json.loads(text)
    lines = [Item(**{**it, "price": Decimal(it["price"])}) for it in data["lines"]]
    return Basket(data["id"], lines)


class Case(NamedTuple):
    """A kind of argument. Its handler does almost nothing, and returns a text."""

    create: Callable[[int, int], list[Any]]
    """Returns the given number of distinct arguments of the given size."""
    handler: Callable[[Any], str]
    dump: Callable[[Any], str]
    """Converts an argument to text, as an application does for a queue that cannot convert it."""
    load: Callable[[str], Any]


CASES = {
    "text": Case(texts, upper, str, str),
    "order": Case(orders, total_of_order, Order.model_dump_json, Order.model_validate_json),
    "loose order": Case(
        loose_orders,
        total_of_loose_order,
        LooseOrder.model_dump_json,
        LooseOrder.model_validate_json,
    ),
    "checked order": Case(
        checked_orders,
        total_of_checked_order,
        CheckedOrder.model_dump_json,
        CheckedOrder.model_validate_json,
    ),
    "dataclass": Case(baskets, total_of_basket, dump_basket, load_basket),
    "numbers": Case(numbers, sum_of_numbers, json.dumps, json.loads),
    "dicts": Case(dicts, ends_of_rows, json.dumps, json.loads),
}
CASE = CASES[os.environ.get("BENCH_CASE", "text")]


def handle_text(text: str) -> str:
    """Handles an argument that the submitter has converted with `CASE.dump`."""
    return CASE.handler(CASE.load(text))
