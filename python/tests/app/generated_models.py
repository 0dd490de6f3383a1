"""Generates nested Pydantic models, and instances of which a few would not arrive."""

from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from itertools import count
from random import Random
from typing import Annotated, Any, Literal, Union
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
from generated_values import BERLIN, Access, Code, Colour, Level, Mean, Money, Shape, one_of
from pydantic import AfterValidator, ConfigDict, Field, PlainSerializer

# Models share these names, and dictionaries use them as keys.
NAMES = ("id", "note", "items", "größe")


class State(Enum):
    OPEN = "open"
    PAID = "paid"


class Comment(pydantic.BaseModel):
    replies: list["Comment"] = []
    note: str | None = None


class Card(pydantic.BaseModel):
    kind: Literal["card"] = "card"
    id: int = 0


class Transfer(pydantic.BaseModel):
    kind: Literal["transfer"] = "transfer"
    id: int = 1


class GoldCard(Card):
    pass


def _rarely(usual: Shape, *unusual: Any) -> Shape:
    def draw(random: Random) -> Any:
        return random.choice(unusual) if random.random() < 0.1 else usual.draw(random)

    return Shape(usual.annotation, draw)


LOOSE_VALUES = [
    UUID(int=3),
    Decimal("9.99"),
    datetime(2030, 7, 1, 20, tzinfo=BERLIN),
    datetime(2030, 7, 1, 20, tzinfo=timezone.utc),
    timedelta(hours=36),
    b"a",
    State.PAID,
    Level.LOW,
    (1, date(2030, 1, 2)),
    {UUID(int=2), UUID(int=1), UUID(int=7)},
    {1: "a", 2: Decimal(1)},
    {None: 1, "a": 2},
    {State.OPEN: 1},
    {1: "a", "1": "b"},
    {"note": UUID(int=4)},
    [Decimal(1), float("nan")],
    "text",
]
"""Values for a field whose annotation does not name their classes."""

KEYS = [
    _rarely(one_of(str, "", "a", "é\n\x00\x7f\u2028", '"note":', ',"id"\t:0}', *NAMES), "\ud800"),
    _rarely(one_of(int, 0, 1, 12, -7, 2**70), True, 2.0, "1", Level.LOW),
    one_of(UUID, UUID(int=1), UUID(int=2**127)),
    _rarely(one_of(date, date(2030, 1, 2), date.min, date.max), datetime(2030, 1, 2, 3)),
    _rarely(one_of(State, *State), "open"),
    one_of(Colour, Colour.RED),
    one_of(Level, Level.LOW),
    _rarely(one_of(Literal["a", "b"], "a", "b"), "c"),
]
LEAVES = [
    *KEYS,
    _rarely(one_of(str, "text"), "$pinfold.type", Colour.RED, None),
    one_of(bool, True, False),
    _rarely(one_of(float, 0.0, -0.0, 0.1, 1e-4, 1e15, 1e16, 2e-5, 1e-7), float("nan"), 1, Mean(1)),
    _rarely(one_of(Decimal, Decimal("1.10"), Decimal("1E+3")), Decimal("NaN"), Money(1), 1),
    _rarely(one_of(bytes, b"", b"text"), b"\xff"),
    _rarely(
        one_of(
            datetime,
            datetime(2030, 1, 2, 3, 4, 5, 6),
            datetime(2030, 1, 2, tzinfo=timezone(timedelta(hours=-3))),
            datetime(2030, 1, 3, tzinfo=ZoneInfo("UTC")),
        ),
        datetime(2030, 1, 3, tzinfo=BERLIN),
        datetime(2030, 1, 3, tzinfo=timezone(timedelta(seconds=30))),
    ),
    _rarely(one_of(time, time(9), time(9, 30, 0, 5, timezone.utc)), time(9, tzinfo=BERLIN)),
    one_of(timedelta, timedelta(0), timedelta(-3, 0, 1), timedelta(400)),
    _rarely(one_of(Any, None, 1e300, [1, "a"], {"note": {"id": 1.5}}), (1,), {1: 2}, Card(), b"a"),
    _rarely(one_of(dict[str, Any], {}, {"a": "\ufffd"}), {"a": "\ud800"}, {"a": {"\ud800": 1}}),
    one_of(Any, *LOOSE_VALUES),
    one_of(dict[str, Any], {}, {"a": 1e16}, *({"a": 1e16, "b": it} for it in LOOSE_VALUES)),
    one_of(list[Any] | None, None, [0], LOOSE_VALUES[:4], *([it, it] for it in LOOSE_VALUES)),
    one_of(Literal[1, "1", True], 1, "1", True),
    _rarely(one_of(Annotated[int, Field(gt=0)], 1, 2), 0),
    _rarely(one_of(Annotated[str, Field(pattern="^a", max_length=2)], "a", "ab"), "b", "abc"),
    _rarely(one_of(Annotated[Decimal, Field(decimal_places=1)], Decimal("1.0")), Decimal("1.25")),
    _rarely(one_of(Annotated[list[float], Field(min_length=1, strict=True)], [0.5]), [], [1]),
    _rarely(one_of(Literal["a"] | Literal["b"] | None, "a", "b", None), "c"),
    one_of(UUID | Literal["a"] | str, "a", "c", UUID(int=1), str(UUID(int=1))),
    _rarely(one_of(list[Card] | list[Transfer], [], [Card(id=1)], [Transfer()]), [Card(), 1]),
    _rarely(one_of(list[str] | list[date], ["a"], [date.min]), ["a", date.min]),
    _rarely(one_of(Annotated[str, AfterValidator(str.strip)], "a"), " a"),
    _rarely(one_of(Annotated[Decimal, PlainSerializer(float)], Decimal("1E-7")), Decimal(1) / 3),
    one_of(pydantic.HttpUrl, pydantic.TypeAdapter(pydantic.HttpUrl).validate_python("http://a.b")),
    one_of(Comment, Comment(), Comment(replies=[Comment(note="a"), Comment(replies=[Comment()])])),
    _rarely(one_of(Card | Transfer, Card(), Transfer(), Transfer(id=0)), GoldCard()),
    one_of(Annotated[Card | Transfer, Field(discriminator="kind")], Card(), Transfer(id=2)),
]
RARE_LEAVES = [
    one_of(pydantic.SecretStr, pydantic.SecretStr("secret")),
    one_of(Access, Access.READ | Access.WRITE),
    one_of(Code, *Code),
]
CONFIGS = [
    ConfigDict(extra="forbid"),
    ConfigDict(extra="allow"),
    ConfigDict(strict=True),
    ConfigDict(str_to_lower=True, str_max_length=5),
    ConfigDict(use_enum_values=True),
    ConfigDict(alias_generator=str.upper),
    ConfigDict(validate_default=True),
    ConfigDict(ser_json_timedelta="float"),
]


def generate_nested_model(random: Random, depth: int = 2) -> Shape:
    """Returns the shape of a model. Its instances skip validation, as an assignment does."""
    names = random.sample(NAMES, random.randint(1, 3))
    shapes = {name: _generate_field(random, depth) for name in names}
    defaults = {name: _generate_default(random, shape) for name, shape in shapes.items()}
    fields: Any = {name: (shapes[name].annotation, defaults[name]) for name in names}
    config = random.choice(CONFIGS) if random.random() < 0.2 else ConfigDict()
    cls = pydantic.create_model("Nested", __config__=config, **fields)

    def draw(random: Random) -> Any:
        given = [name for name in names if defaults[name] is ... or random.random() < 0.5]
        return cls.model_construct(**{name: shapes[name].draw(random) for name in given})

    return Shape(cls, draw)


def _generate_default(random: Random, shape: Shape) -> Any:
    value, numbers = shape.draw(random), count()
    if shape.annotation is int and random.random() < 0.5:
        # Like `uuid4`, this factory gives the receiver another value than the sender.
        return Field(default_factory=lambda: next(numbers))
    if random.random() < 0.1:
        return random.choice([None, 0, Field(value, exclude=True), Field(value, alias="note")])
    return random.choice([..., ..., value, value, Field(default_factory=lambda: value)])


def _generate_field(random: Random, depth: int) -> Shape:
    if depth == 0 or random.random() < 0.4:
        return random.choice(RARE_LEAVES if random.random() < 0.02 else LEAVES)
    if random.random() < 0.4:
        item = generate_nested_model(random, depth - 1)
    else:
        item = _generate_field(random, depth - 1)
    key, other = random.choice(KEYS), random.choice(LEAVES)
    generic: Any = {cls: cls for cls in (list, tuple, set, dict)}

    def some(shape: Shape, random: Random) -> list[Any]:
        return [shape.draw(random) for _ in range(random.randrange(4))]

    def either(first: Shape, second: Shape) -> Shape:
        union = Union[first.annotation, second.annotation]  # noqa: UP007 - 3.10 lacks `Any | T`
        return Shape(union, lambda random: random.choice([first, second]).draw(random))

    shapes = [
        item,
        either(item, one_of(type(None), None)),
        either(item, other),
        Shape(generic[list][item.annotation], lambda random: some(item, random)),
        Shape(generic[tuple][item.annotation, ...], lambda random: tuple(some(item, random))),
        Shape(generic[set][key.annotation], lambda random: set(some(key, random))),
        Shape(
            generic[dict][key.annotation, item.annotation],
            lambda random: {it: item.draw(random) for it in some(key, random)},
        ),
    ]
    return random.choice(shapes)
