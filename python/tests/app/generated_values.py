"""Generates annotations, and values that fit them."""

import dataclasses
from collections import OrderedDict, defaultdict, deque
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag, IntEnum
from fractions import Fraction
from pathlib import Path, PurePath, PurePosixPath, PureWindowsPath
from random import Random
from typing import Any, Literal, NamedTuple, TypeVar, Union
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
from typing_extensions import Self, TypedDict

T = TypeVar("T")
BERLIN = ZoneInfo("Europe/Berlin")
CONVERSIONS: Any = {Fraction: (str, Fraction)}


class Shape(NamedTuple):
    """An annotation, and a function that returns a value for it."""

    annotation: Any
    draw: Callable[[Random], Any]
    is_exact: bool = True
    """Whether the annotation names the class of every part, so that no value may be refused."""


class Status(Enum):
    PAID = "paid"
    SPLIT = (1, 2)
    FREE = Decimal(0)


class Code(Enum):
    NUMBER = 1
    TEXT = "1"


class Colour(str, Enum):
    RED = "red"


class Level(IntEnum):
    LOW = 1


class Access(Flag):
    READ = 1
    WRITE = 2


class Mean(float):
    pass


class Money(Decimal):
    pass


class Instant(datetime):
    pass


@dataclasses.dataclass(frozen=True)
class Fee:
    amount: Decimal


class WaivedFee(Fee):
    pass


class Customer(pydantic.BaseModel):
    id: UUID
    since: date | None = None


class Member(Customer):
    pass


def one_of(annotation: Any, *values: Any, is_exact: bool = True) -> Shape:
    return Shape(annotation, lambda random: random.choice(values), is_exact)


HASHABLE_LEAVES = [
    one_of(type(None), None),
    one_of(bool, True, False),
    one_of(int, 0, 1, -7, 2**70),
    one_of(float, 1.0, -2.5, 1e300),
    one_of(str, "", "1", "null", "9.99", "2030-01-02", "paid", '"\t:', "python.Decimal"),
    one_of(bytes, b"", b"\x00\xff", b"text"),
    one_of(Decimal, Decimal("9.99"), Decimal("1.10"), Decimal(1), Decimal("-Infinity")),
    one_of(UUID, UUID(int=1), UUID(int=2**127)),
    one_of(date, date(2030, 1, 2), date.min),
    one_of(time, time(9), time(9, 30, 0, 5, timezone.utc)),
    one_of(timedelta, timedelta(0), timedelta(seconds=1), timedelta(-3, 0, 1)),
    one_of(
        datetime,
        datetime(2030, 1, 2),
        datetime(2030, 1, 2, tzinfo=timezone(timedelta(hours=-3))),
        datetime(2030, 1, 3, tzinfo=ZoneInfo("UTC")),
        datetime(2027, 3, 27, 9, tzinfo=BERLIN),
        # The zone skips the first of these times, and repeats the second.
        datetime(2027, 3, 28, 2, 30, tzinfo=BERLIN),
        datetime(2027, 10, 31, 2, 30, tzinfo=BERLIN, fold=1),
    ),
    one_of(Path, Path("a/b")),
    one_of(PurePosixPath, PurePosixPath("/a")),
    one_of(PureWindowsPath, PureWindowsPath("c:/a")),
    one_of(Fraction, Fraction(1, 3)),
    one_of(Status, *Status),
    one_of(Colour, Colour.RED),
    one_of(Level, Level.LOW),
    one_of(Access, Access.READ, Access.READ | Access.WRITE),
    one_of(Fee, Fee(Decimal(5))),
    one_of(Code, *Code, is_exact=False),
    one_of(Literal[1, "1"], 1, "1", is_exact=False),
    one_of(float, Mean(1.5), is_exact=False),
    one_of(Decimal, Money("2.50"), is_exact=False),
    one_of(datetime, Instant(2030, 1, 4), Instant(2030, 1, 5, tzinfo=BERLIN), is_exact=False),
    one_of(PurePath, PurePosixPath("a"), is_exact=False),
    one_of(Fee, WaivedFee(Decimal(5)), is_exact=False),
]
OTHER_LEAVES = [
    one_of(Customer, Customer(id=UUID(int=1)), Customer(id=UUID(int=2), since=date.max)),
    one_of(Customer, Member(id=UUID(int=1)), is_exact=False),
    one_of(dict[str, Any], {"$type": "int", "value": 1}),
    one_of(dict[str, Any], OrderedDict({"$type": "int", "value": 1}), is_exact=False),
    one_of(dict[str, str], {"$pinfold.type": "python.Decimal", "value": "1"}, is_exact=False),
]


def generate_shape(random: Random, depth: int = 3, is_hashable: bool = False) -> Shape:
    """Returns a shape. At each level, its annotation may be one that names no type."""
    if depth == 0 or random.random() < 0.25:
        shape = random.choice(HASHABLE_LEAVES + ([] if is_hashable else OTHER_LEAVES))
    elif is_hashable:
        shape = _row(random, depth - 1, is_hashable=True)
    else:
        builders = [_sequence, _set, _mapping, _row, _union, _record]
        shape = random.choice(builders)(random, depth - 1)
    if random.random() < 0.2:
        return Shape(random.choice([Any, Any, object, T, Self]), shape.draw, is_exact=False)
    return shape


def generate_model(random: Random) -> Shape:
    """Returns the shape of a Pydantic model with one field, which often has no specific type."""
    field = generate_shape(random, depth=random.randrange(3))
    annotation = random.choice([field.annotation, field.annotation, Any])
    try:
        cls = pydantic.create_model("Generated", field=(annotation, ...))
    except pydantic.PydanticUserError:
        cls = pydantic.create_model("Generated", field=(Any, ...))
    # Without validation, the field has exactly the value that was drawn.
    return Shape(cls, lambda random: cls.model_construct(field=field.draw(random)), is_exact=False)


def _draw_some(shape: Shape, random: Random) -> list[Any]:
    return [shape.draw(random) for _ in range(random.randrange(3))]


def _sequence(random: Random, depth: int) -> Shape:
    cls: Any = random.choice([list, list, tuple, deque])
    item = generate_shape(random, depth)
    annotation = cls[item.annotation, ...] if cls is tuple else cls[item.annotation]
    return Shape(annotation, lambda random: cls(_draw_some(item, random)), item.is_exact)


def _set(random: Random, depth: int) -> Shape:
    cls: Any = random.choice([set, frozenset])
    item = generate_shape(random, min(depth, 1), is_hashable=True)
    return Shape(cls[item.annotation], lambda random: cls(_draw_some(item, random)), item.is_exact)


def _mapping(random: Random, depth: int) -> Shape:
    key = random.choice([one_of(str, "a", "1"), generate_shape(random, depth, is_hashable=True)])
    item = generate_shape(random, depth)
    cls: Any = random.choice([dict, dict, OrderedDict])
    has_default = cls is dict and random.random() < 0.2

    def draw(random: Random) -> Any:
        entries = {it: item.draw(random) for it in _draw_some(key, random)}
        return defaultdict(list, entries) if has_default else cls(entries)

    is_exact = key.is_exact and item.is_exact and not has_default
    return Shape(cls[key.annotation, item.annotation], draw, is_exact)


def _row(random: Random, depth: int, is_hashable: bool = False) -> Shape:
    first, second = (generate_shape(random, depth, is_hashable) for _ in range(2))
    row: Any = tuple
    return Shape(
        row[first.annotation, second.annotation],
        lambda random: (first.draw(random), second.draw(random)),
        first.is_exact and second.is_exact,
    )


def _union(random: Random, depth: int) -> Shape:
    if random.random() < 0.5:
        first, second = (generate_shape(random, depth) for _ in range(2))
    else:
        # Members of one kind are the hardest to tell apart.
        build = random.choice([_sequence, _set, _mapping])
        first, second = build(random, 0), build(random, 0)
    return Shape(
        Union[first.annotation, second.annotation],  # noqa: UP007 - Python 3.10 lacks `Any | T`
        lambda random: random.choice([first, second]).draw(random),
        first.is_exact and second.is_exact,
    )


def _record(random: Random, depth: int) -> Shape:
    fields = {name: generate_shape(random, depth) for name in ("first", "second")}
    name = f"Record{random.getrandbits(32)}"
    annotations = {name: field.annotation for name, field in fields.items()}
    cls: Any
    match random.randrange(4):
        case 0:
            cls = TypedDict(name, annotations)  # type: ignore[operator]
        case 1:
            cls = NamedTuple(name, annotations.items())  # type: ignore[misc]
        case 2:
            cls = dataclasses.make_dataclass(name, annotations.items())
        case _:
            members = {"__post_init__": lambda _: None}
            cls = dataclasses.make_dataclass(name, annotations.items(), namespace=members)
    return Shape(
        cls,
        lambda random: cls(**{name: field.draw(random) for name, field in fields.items()}),
        all(field.is_exact for field in fields.values()),
    )
