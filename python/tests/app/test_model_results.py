"""Tests that labels and checks neither refuse nor change what a model's own JSON delivers."""

from collections import OrderedDict
from datetime import datetime, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path
from types import SimpleNamespace
from typing import Annotated, Any
from uuid import UUID

import pydantic
import pytest
from generated_values import Level
from round_trip import as_result, deliver, in_dataclass, in_model, signature_for
from sample_values import EVENING, ID, MORNING, PRICE, Event, Visit

from pinfold._app.json_form import signature
from pinfold._app.json_form.label_text import written_label
from pinfold._app.json_form.labels import IntegerKeys
from pinfold._app.json_form.output import Output


def as_output(returned: Any, value: Any, parameter: Any) -> Any:
    """Returns what a job receives, if its argument is the result ``value`` of another job."""
    job: Any = SimpleNamespace(id="t-1")
    receiver = signature_for(parameter)
    payload = receiver.encode_call((Output(job, "output"),), {}, {})
    result = signature_for(returned).encode_result(value)
    return receiver.decode_call(payload.replace(b"null", result)).args[0]


class Owner(pydantic.BaseModel):
    name: str = "Ann"


class Company(Owner):
    staff: int = 3


class Account(pydantic.BaseModel):
    number: str = "12345678"
    balance: Decimal = Decimal(1)
    roles: set[str] = set()
    owner: pydantic.SerializeAsAny[Owner] = Owner()
    pin: str = pydantic.Field("", exclude=True)

    @pydantic.field_serializer("number")
    def mask(self, number: str) -> str:
        return number[-4:]

    @pydantic.field_validator("balance")
    @classmethod
    def limit(cls, balance: Decimal) -> Decimal:
        return min(balance, Decimal(100))


@pytest.mark.parametrize(
    ("name", "assigned", "expected"),
    [
        ("balance", 5, Decimal(5)),
        ("balance", 9.1, Decimal("9.1")),
        ("roles", ["b", "a"], {"a", "b"}),
        ("owner", {}, Owner()),
        ("owner", Company(), Owner()),
    ],
)
def test_result_with_an_excluded_field_may_be_converted(
    name: str, assigned: Any, expected: Any
) -> None:
    account = Account(pin="0000").model_copy(update={name: assigned})
    assert getattr(as_result(Account, account), name) == expected


def test_conversion_does_not_hide_the_change_of_a_validator() -> None:
    with pytest.raises(TypeError, match="would be changed again"):
        as_result(Account, Account(pin="0000").model_copy(update={"balance": 500}))


class State(Enum):
    OPEN = "open"


@pytest.mark.filterwarnings("ignore:the State keys", "ignore:Pydantic serializer warnings")
def test_job_receives_a_model_whose_keys_need_an_annotation() -> None:
    cls, report = in_model(dict[State, int], {State.OPEN: 1})
    event = Event(details={"counts": {State.OPEN: 1}})
    assert as_output(Any, report, cls) == report
    assert as_output(Any, report, Any) == report.model_dump(mode="json")
    assert as_output(Event, event, Event).details == {"counts": {State.OPEN.value: 1}}
    _, record = in_dataclass(dict[State, int], {State.OPEN: 1}, is_validated=True)
    assert as_output(Any, record, Any) == {"part": {"open": 1}}
    for annotation, value in ((Any, report), (Event, event), (Any, record)):
        with pytest.raises(TypeError, match="had keys that are not strings"):
            as_result(annotation, value)


@pytest.mark.parametrize("key", [Path("a"), timedelta(1), b"a", MORNING])
def test_other_key_of_a_model_without_an_annotation_arrives_as_text(key: Any) -> None:
    generic: Any = dict
    _, value = in_model(generic[type(key), int], {key: 1})
    assert as_result(Any, value) == value.model_dump(mode="json")


@pytest.mark.parametrize(
    ("annotation", "part"),
    [
        (set[Decimal] | set[object], {Level.LOW}),
        (OrderedDict[str, dict[str, Any]] | dict[str, Owner], {"a": Owner()}),
    ],
)
def test_item_that_a_union_converts_causes_a_warning(annotation: Any, part: Any) -> None:
    cls, value = in_model(annotation, part)
    with pytest.warns(RuntimeWarning, match="arrives as"):
        signature_for(cls).encode_result(value.model_copy(update={"part": part}))


def test_mixed_keys_of_a_model_lack_the_label_that_an_old_caller_would_reject() -> None:
    _, value = in_model(dict[int | str, int], {200: 5, "total": 7})
    assert as_result(Any, value) == value.model_dump()
    assert written_label(IntegerKeys) not in signature_for(Any).encode_result(value)


class Offer(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(ser_json_timedelta="float")

    id: UUID = ID
    price: Decimal = Decimal("9.5")
    tags: set[str] = {"a"}
    fees: list[Annotated[Decimal, pydantic.PlainSerializer(lambda it: str(it))]] = [PRICE]
    term: timedelta = timedelta(1)

    @pydantic.field_serializer("price")
    def write_price(self, price: Decimal) -> float:
        return float(price)

    @pydantic.field_serializer("tags", when_used="json")
    def write_tags(self, tags: set[str]) -> list[str]:
        return sorted(tags)


def test_model_without_an_annotation_keeps_the_forms_of_its_serializers() -> None:
    expected = Offer().model_dump(mode="json") | {"id": ID}
    assert repr(as_result(Any, [Offer()])) == repr([expected])


class Diary(pydantic.BaseModel):
    visits: list[Visit]
    notes: dict[str, Any]


@pytest.mark.parametrize(
    ("cls", "value"), [(Visit, Visit(at=EVENING)), in_dataclass(datetime, EVENING, False)]
)
def test_zone_of_a_field_takes_a_few_bytes(cls: Any, value: Any) -> None:
    generic: Any = list
    stored = signature_for(generic[cls]).encode_result([value] * 100)
    assert len(stored) - len(b"".join(stored.split())) < 600
    assert repr(as_output(generic[cls], [value] * 2, generic[cls])) == repr([value] * 2)


def test_zones_are_left_out_if_only_equal_times_fit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(signature, "MAX_PAYLOAD_BYTES", 3_700)
    visits = [Visit(at=EVENING)] * 100
    diary = Diary(visits=visits, notes={"price": PRICE})
    assert deliver(signature_for(list[Visit]), visits).args == (visits,)
    assert as_result(Diary, diary) == diary
    # Without its zone, arithmetic would give this time another offset.
    with pytest.raises(ValueError, match="the limit is"):
        deliver(signature_for(list[Visit]), [Visit(at=MORNING)] * 100)
