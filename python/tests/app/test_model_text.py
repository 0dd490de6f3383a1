"""Tests that a model which is converted as a whole fares as it does in a walk over its parts.

``PINFOLD_MODEL_SEEDS=0..5000`` runs more seeds.
"""

import os
import sys
from collections.abc import Callable
from datetime import datetime
from decimal import Decimal
from random import Random
from typing import Annotated, Any, Literal
from uuid import UUID, uuid4

import pydantic
import pytest
from generated_models import LOOSE_VALUES, Card, Comment, Transfer, generate_nested_model
from round_trip import signature_for
from sample_values import EVENING, Event, Visit

from pinfold._app.json_form.models import Model
from pinfold._app.json_form.signature import Signature
from pinfold._recipes.tasks.failure import Declined, Fatal

pytestmark = pytest.mark.filterwarnings("error")

SEEDS = range(*map(int, os.environ.get("PINFOLD_MODEL_SEEDS", "0..400").split("..")))


def describe(value: Any) -> Any:
    """Returns data that shows each class in ``value``, and the fields that its models have set."""
    if isinstance(value, pydantic.BaseModel):
        return type(value), describe(dict(value)), sorted(value.model_fields_set)
    if isinstance(value, dict):
        return type(value), [describe(it) for it in value.items()]
    if isinstance(value, list | tuple):
        return type(value), [describe(it) for it in value]
    return type(value), sorted(map(repr, value)) if isinstance(value, set) else repr(value)


def outcome(function: Callable[..., Any], *arguments: Any) -> Any:
    try:
        return function(*arguments)
    except (TypeError, Declined, Fatal, RuntimeWarning) as error:
        return f"{type(error).__name__}: {error}"


def in_a_walk(function: Callable[..., Any], *arguments: Any) -> Any:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Model, "model_text", lambda *_, **__: None)
        return outcome(function, *arguments)


def compare(annotation: Any, value: Any) -> bool:
    """Sends ``value`` in both ways, and returns whether it is accepted as an argument."""
    whole, parts = signature_for(annotation), signature_for(annotation)
    payload = outcome(whole.encode_call, (value,), {})
    assert payload == in_a_walk(parts.encode_call, (value,), {})
    if isinstance(payload, bytes):
        received = outcome(whole.decode_call, payload)
        assert describe(received) == describe(in_a_walk(parts.decode_call, payload))
    result = outcome(whole.encode_result, value)
    assert result == in_a_walk(parts.encode_result, value)
    if isinstance(result, bytes):
        received = outcome(whole.decode_result, result)
        assert describe(received) == describe(in_a_walk(parts.decode_result, result))
    return isinstance(payload, bytes)


@pytest.mark.extended
def test_generated_model_has_the_same_text_value_and_error() -> None:
    accepted = 0
    for seed in SEEDS:
        random = Random(seed)
        cls, draw, _ = generate_nested_model(random)
        first, second = draw(random), draw(random)
        generic: Any = list
        other = generate_nested_model(random, depth=1).annotation
        choices = [(it, first) for it in (cls, cls | None, other | cls | None, Card | cls)]
        annotation, value = random.choice([*choices, (generic[cls], [first, second])])
        try:
            accepted += compare(annotation, value)
        except Exception as error:
            raise AssertionError(f"seed {seed}: {value!r}") from error
    assert len(SEEDS) // 2 < accepted < len(SEEDS)


def pay(
    card: Card, amount: Decimal, spare: Card | None = None, *, cards: list[Card] | None = None
) -> None:
    """Has models in each position of a call."""


CARD = '{"kind"\t:"card","id":7}'


@pytest.mark.parametrize(
    "payload",
    [
        f'{{"args":[{CARD},"1"]}}',
        f'{{"args":[{CARD},"1",null],"kwargs":{{"cards":[{CARD},{CARD}]}}}}',
        f'{{"args":[],"kwargs":{{"amount":"1","spare":{CARD},"cards":[],"card":{CARD}}}}}',
        f'{{"args":[{CARD},"1",{CARD},[]]}}',
        f'{{"args":[{CARD},"1",{CARD},[],[]]}}',
        f'{{"args":[{CARD},"1",null],"kwargs":{{"cards":[],"other":1}}}}',
        f'{{"args":[{CARD},"1",null],"kwargs":{{"cards":[]}},"ignore_unknown_fields":true}}',
        f'{{"args": [{CARD}, "1"]}}',
        f'{{"args":[{CARD},NaN]}}',
        f'{{"args":[{CARD},"1",]}}',
        f'{{"args":[{CARD},"1"]}}]}}',
        f'{{"args":[{CARD}',
        # These come from other languages, and from other versions of the model.
        '{"args":[{"id":7},"1"]}',
        '{"args":[{"kind":"card","id":"7"},"1"]}',
        '{"args":[{"kind":"card","id"\t:3},"1"]}',
        '{"args":[{"kind":"card","id"\t:0,"pin"\t:0},"1"]}',
        '{"args":[{"kind":"card","id":7,"pin":1},"1"]}',
        '{"args":[{"kind":"cash","id":7},"1"]}',
    ],
)
def test_payload_gives_the_same_arguments_or_error(payload: str) -> None:
    whole, parts = (Signature("pay", pay, is_defined=True) for _ in range(2))
    received = outcome(whole.decode_call, payload)
    assert describe(received) == describe(in_a_walk(parts.decode_call, payload))


def test_models_keep_their_places_in_a_call() -> None:
    whole, parts = (Signature("pay", pay, is_defined=True) for _ in range(2))
    call = (Card(id=1), Decimal(2)), {"cards": [Card(id=3), Card()], "spare": Card(id=4)}
    payload = whole.encode_call(*call)
    assert payload == in_a_walk(parts.encode_call, *call)
    assert whole.decode_call(payload) == call


def test_key_with_a_lone_surrogate_is_refused() -> None:
    assert not compare(Event, Event(details={"a": {"\ud800": 1}}))


@pytest.mark.extended
def test_model_that_contains_itself_is_refused() -> None:
    comment = Comment()
    comment.replies += [comment, comment]
    assert not compare(Comment, comment)


class Line(pydantic.BaseModel):
    sku: str
    quantity: int = pydantic.Field(gt=0)
    price: Decimal
    weight: float = 0
    note: str | None = None


class Order(pydantic.BaseModel):
    id: UUID = pydantic.Field(default_factory=uuid4)
    lines: list[Line]


@pytest.mark.parametrize("weight", [0, 3, 2**53 + 1, 0.5])
def test_integer_in_a_float_field(weight: float) -> None:
    line = Line(sku="a", quantity=1, price=Decimal(2))
    line.weight = weight
    order = Order(lines=[line, Line(sku="b", quantity=1, price=Decimal(2))])
    assert compare(Order, order) == (weight < 2**53)


class Payment(pydantic.BaseModel):
    method: Annotated[Card | Transfer, pydantic.Field(discriminator="kind")]
    state: Literal["open"] | str = "open"
    lines: list[Line]


def count_calls(annotation: Any, value: Any, is_result: bool) -> int:
    """Returns how many Python functions run while ``value`` is sent and received."""
    signature, events = signature_for(annotation), []

    def send() -> Any:
        if is_result:
            return signature.decode_result(signature.encode_result(value))
        return signature.decode_call(signature.encode_call((value,), {})).args[0]

    assert send() == value
    sys.setprofile(lambda _frame, event, _argument: events.append(event))
    try:
        send()
    finally:
        sys.setprofile(None)
    return events.count("call")


@pytest.mark.parametrize(
    ("annotation", "cls", "is_result"),
    [
        (Order, Order, False),
        (Order, Order, True),
        (Payment, Payment, False),
        (Payment, Payment, True),
        (Order | Payment, Order, False),
    ],
)
def test_usual_model_takes_no_call_of_python_for_each_of_its_parts(
    annotation: Any, cls: Any, is_result: bool
) -> None:
    lines = [Line(sku="a", quantity=1, price=Decimal(2)) for _ in range(1000)]
    small, large = (cls(method=Card(), lines=it) for it in (lines[:1], lines))
    calls = count_calls(annotation, small, is_result)
    assert count_calls(annotation, large, is_result) < calls + 500


class TaggedOrder(Order):
    details: dict[str, Any]


class LooseLine(Line):
    details: dict[str, Any] = {}


class LooseOrder(pydantic.BaseModel):
    lines: list[LooseLine]
    details: dict[str, Any]
    placed: datetime


@pytest.mark.parametrize("is_result", [False, True])
def test_label_in_a_loose_field_takes_no_walk_over_the_other_fields(is_result: bool) -> None:
    lines = [Line(sku="a", quantity=1, price=Decimal(2)) for _ in range(1000)]
    small, large = (
        TaggedOrder(id=uuid4(), lines=it, details={"basket": uuid4()}) for it in (lines[:1], lines)
    )
    assert compare(TaggedOrder, large)
    calls = count_calls(TaggedOrder, small, is_result)
    assert count_calls(TaggedOrder, large, is_result) < calls + 500


@pytest.mark.parametrize("value", LOOSE_VALUES, ids=repr)
@pytest.mark.parametrize("placed", [EVENING, EVENING.replace(tzinfo=None)])
def test_loose_fields_of_several_models_share_their_labels(value: Any, placed: datetime) -> None:
    details = [{"a": value}, {}, {"a": value, "b": uuid4()}, {"b": uuid4()}]
    lines = [LooseLine(sku="a", quantity=1, price=Decimal(2), details=it) for it in details]
    order = LooseOrder(lines=lines, details={"a": value}, placed=placed)
    compare(LooseOrder, order)
    compare(list[LooseOrder], [order, order])


def test_iterator_in_a_loose_field_of_a_result_keeps_its_items() -> None:
    order = TaggedOrder(lines=[], details={"basket": uuid4(), "rest": iter([1, 2])})
    with pytest.warns(RuntimeWarning):
        assert b'"rest":[1,2]' in signature_for(TaggedOrder).encode_result(order)


@pytest.mark.parametrize("is_result", [False, True])
def test_list_of_models_with_zones_is_converted_as_a_whole(is_result: bool) -> None:
    visits = [Visit(at=EVENING)] * 100
    assert compare(list[Visit], visits)
    assert compare(list[Visit], [*visits[:2], Visit(at=EVENING.replace(tzinfo=None)), visits[0]])
    assert count_calls(list[Visit], visits, is_result) < 50 * len(visits)
