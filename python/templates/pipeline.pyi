from collections.abc import Callable, Sequence
from typing import Any, Generic, TypeVar

from ._native import Call, MultiOp, ReadOp
# vocabulary
from .client import Client
from .errors import Error

_Value = TypeVar("_Value", covariant=True)

class Answer(Generic[_Value]):
    def __init__(
        self,
        call: Call,
        convert: Callable[[Any], Any] | None,
        disarm: Callable[[], object] | None = None,
        timeout: float | None = None,
    ) -> None: ...
    def done(self) -> bool: ...
    def result(self, timeout: float | None = None) -> _Value: ...

class Pipeline:
    def __init__(self, client: Client) -> None: ...
    def __enter__(self) -> Pipeline: ...
    def __exit__(self, *_: object) -> None: ...
    # operations
