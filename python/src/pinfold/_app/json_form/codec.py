"""The interface of codecs, each of which converts the values of one type."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple

from .labels import without_label
from .serializer import Conversion, Serializer
from .values import NO_CLASSES, PLAIN_TYPES, TYPE_MARK, Role, WrongTypeError

if TYPE_CHECKING:
    from .model_text import WholeText


class Form(NamedTuple):
    """The settings that all codecs of a value share."""

    serializer: Serializer
    role: Role
    is_tolerant: bool = False
    """Whether decoding skips unknown fields."""


def without_type_mark(data: Any) -> Any:
    """Returns the value in a mark, or other data without its label."""
    is_marked = isinstance(data, dict) and TYPE_MARK in data
    return data.get("value") if is_marked else without_label(data)


class Codec(ABC):
    """Converts the values of one type. Both directions raise :class:`MismatchError`."""

    has_fields = False
    """Whether the type is a class with named fields, which another version of it may extend."""
    plain_classes = NO_CLASSES
    """Classes whose exact instances both directions return unchanged, so a caller can skip them."""

    def __init__(self, name: str, cls: type | None = None) -> None:
        self.name = name
        """The name of the type, for messages."""
        self.cls = cls
        """The class of decoded values, if there is a single one."""

    @abstractmethod
    def encode(self, value: Any) -> Any:
        """Checks ``value`` and converts it to plain JSON data."""

    @abstractmethod
    def decode(self, data: Any) -> Any:
        """Checks plain JSON data and converts it to a value."""

    def count_skipped(self, data: Any) -> int:
        """Returns the number of fields that :meth:`decode` would skip. A union prefers few."""
        return 0

    def model_text(self, is_list: bool = False) -> WholeText | None:
        """Returns what converts the usual values of this type, or lists of them, as a whole."""
        return None


class Added(Codec):
    """A class that the application's serializer converts."""

    cls: type

    def __init__(self, cls: type, serializer: Serializer, conversion: Conversion) -> None:
        super().__init__(cls.__name__, cls)
        self._serializer, self._conversion = serializer, conversion

    def encode(self, value: Any) -> Any:
        if not isinstance(value, self.cls):
            raise WrongTypeError(value, self.name)
        return self._serializer.encode_as(self._conversion, value)

    def decode(self, data: Any) -> Any:
        if not isinstance(data, PLAIN_TYPES):
            raise WrongTypeError(data, self.name)
        return self._serializer.decode_as(self._conversion, without_type_mark(data))


class Deferred(Codec):
    """A type alias, which is resolved on first use because it can refer to itself."""

    def __init__(self, name: str, find: Callable[[], Codec]) -> None:
        super().__init__(name)
        self._find = find

    @cached_property
    def _codec(self) -> Codec:
        return self._find()

    def encode(self, value: Any) -> Any:
        return self._codec.encode(value)

    def decode(self, data: Any) -> Any:
        return self._codec.decode(data)
