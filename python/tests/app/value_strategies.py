"""Hypothesis strategies for annotations and their values, and the models that they use."""

import dataclasses
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any, Literal
from uuid import UUID, uuid4

import pydantic
from hypothesis import strategies as st
from hypothesis.configuration import set_hypothesis_home_dir
from pydantic import BaseModel, ConfigDict, Field, SecretStr

# Hypothesis keeps caches, by default in the working directory.
set_hypothesis_home_dir(Path(__file__).parents[3] / "target/hypothesis")


class Patch(BaseModel):
    name: str | None = None
    email: str | None = Field(None, alias="eMail")
    tags: list[str] = []
    request: UUID = Field(default_factory=uuid4)


class StrictPatch(BaseModel):
    model_config = ConfigDict(extra="forbid")
    kind: Literal["strict"] = "strict"
    # Pydantic does not validate a default, and partial updates often rely on that.
    count: int = None  # type: ignore[assignment]


class Batch(BaseModel):
    first: Patch | StrictPatch | None = None
    others: dict[int, list[Patch]] = {}
    discount: int = Field(0, exclude=True)
    password: SecretStr | None = None


@pydantic.dataclasses.dataclass
class Shipment:
    patch: Patch
    weight: float = Field(1.0, alias="kg")


@dataclasses.dataclass
class Parcel:
    due: date
    patches: tuple[Patch, ...]


def models(cls: type[BaseModel], **fields: Any) -> st.SearchStrategy[Any]:
    return st.fixed_dictionaries({}, optional=fields).map(lambda given: cls(**given))


texts = st.text(max_size=4) | st.sampled_from(['"\t:', "$pinfold.type", "$type", "1", "null"])
patches = models(
    Patch, name=st.none() | texts, eMail=texts, tags=st.lists(texts), request=st.uuids()
)
strict_patches = models(StrictPatch, kind=st.just("strict"), count=st.integers())
others = st.dictionaries(st.integers(), st.lists(patches, max_size=2), max_size=2)
numbers = st.floats(allow_nan=False, allow_infinity=False)

# Each element is an annotation and a strategy for values that must arrive.
leaves = st.sampled_from(
    [
        (int, st.integers()),
        (float, numbers),
        (str, texts),
        (bool | None, st.none() | st.booleans()),
        (bytes, st.binary(max_size=4)),
        (date, st.dates()),
        (timedelta, st.timedeltas(timedelta(days=-999), timedelta(days=999))),
        (Decimal, st.decimals(allow_nan=False)),
        (Patch, patches),
        (StrictPatch, strict_patches),
        (
            Batch,
            models(
                Batch, first=patches | st.builds(StrictPatch, count=st.integers()), others=others
            ),
        ),
        (Shipment, st.builds(Shipment, patches, kg=numbers)),
        (Parcel, st.builds(Parcel, st.dates(), st.tuples(patches))),
    ]
)


def combine(first: Any, second: Any) -> st.SearchStrategy[Any]:
    (one, ones), (two, twos) = first, second
    return st.sampled_from(
        [
            (list[one], st.lists(ones, max_size=2)),  # type: ignore[valid-type]
            (dict[int, one], st.dictionaries(st.integers(), ones, max_size=2)),
            (tuple[one, two], st.tuples(ones, twos)),  # type: ignore[valid-type]
            (one | two, ones | twos),
        ]
    )


annotated = st.recursive(
    leaves, lambda inner: st.tuples(inner, inner).flatmap(lambda it: combine(*it)), max_leaves=4
)
