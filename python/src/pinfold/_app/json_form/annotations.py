"""Chooses the codec for a type annotation."""

from __future__ import annotations

import collections
import dataclasses
import inspect
import sys
import types
import typing
from collections import abc
from enum import Enum
from typing import Any, get_args, get_origin

from .codec import Added, Codec, Deferred, Form
from .containers import Dictionary, Items, NamedRow, Row
from .models import Model
from .records import Dataclass, Field, Record
from .reflection import read_annotations
from .scalars import SCALARS, Convertible, Enumeration, Literals, StandardScalar
from .standard import STANDARD_TYPES, real_class
from .unions import Alternatives
from .untyped import Opaque, Unsupported, Untyped
from .values import PLAIN_TYPES

# For each annotation, the class to decode to and the classes to accept.
_COLLECTIONS: dict[Any, tuple[type, tuple[type, ...]]] = {
    list: (list, (list, tuple)),
    tuple: (tuple, (list, tuple)),
    set: (set, (abc.Set,)),
    frozenset: (frozenset, (abc.Set,)),
    collections.deque: (collections.deque, (collections.deque,)),
    abc.Sequence: (list, (abc.Sequence,)),
    abc.MutableSequence: (list, (abc.MutableSequence,)),
    abc.Collection: (list, (abc.Collection,)),
    abc.Iterable: (list, (abc.Collection,)),
    abc.Set: (set, (abc.Set,)),
    abc.MutableSet: (set, (abc.Set,)),
}
_MAPPINGS: dict[Any, type] = {
    dict: dict,
    abc.Mapping: dict,
    abc.MutableMapping: dict,
    collections.OrderedDict: collections.OrderedDict,
    collections.Counter: collections.Counter,
}
# These are compared by name, because Python 3.10 has some of them only in typing_extensions.
_QUALIFIERS = ("Annotated", "Final", "NotRequired", "ReadOnly", "Required")


@dataclasses.dataclass(frozen=True)
class Scope:
    """The names and type variables that an annotation can refer to."""

    module: dict[str, Any]
    local: dict[str, Any]
    form: Form
    variables: dict[Any, Codec] = dataclasses.field(default_factory=dict)

    @property
    def _untyped(self) -> Codec:
        return Untyped("Any", self.form)

    def codec(self, annotation: Any) -> Codec:
        """Returns the codec for an annotation, which may be a string or contain strings."""
        if annotation is inspect.Parameter.empty:
            return self._untyped
        try:
            resolved = self._resolve(annotation)
        except (NameError, AttributeError, TypeError, SyntaxError) as error:
            problem = f"cannot be resolved ({error}); import its types outside `if TYPE_CHECKING`"
            return Unsupported(str(annotation), self.form, problem)
        return self._choose(resolved)

    def _resolve(self, annotation: Any) -> Any:
        holder = types.SimpleNamespace(__annotations__={"value": annotation})
        return typing.get_type_hints(holder, self.module, self.local, include_extras=True)["value"]

    def _choose(self, annotation: Any) -> Codec:
        origin, arguments = get_origin(annotation) or annotation, get_args(annotation)
        if annotation is None:
            return SCALARS[type(None)]
        if annotation in (Any, object) or isinstance(annotation, typing.ForwardRef):
            # A reference remains where a recursive alias refers to itself.
            return self._untyped
        if isinstance(annotation, typing.TypeVar):
            return self.variables.get(annotation, self._untyped)
        if _is_qualified(annotation):
            return self._choose(arguments[0])
        if hasattr(annotation, "__supertype__"):
            return self._choose(annotation.__supertype__)
        if origin is typing.Literal:
            return Literals(arguments)
        if origin in (typing.Union, types.UnionType):
            return Alternatives([self._choose(member) for member in arguments], self.form.role)
        if type(origin).__name__ == "TypeAliasType":
            scope = self._inside(origin, origin.__type_params__, arguments)
            return Deferred(origin.__name__, lambda: scope.codec(origin.__value__))
        if isinstance(origin, type):
            return self._for_container(origin, arguments) or self._for_class(origin, arguments)
        return self._untyped

    def _for_container(self, cls: type, arguments: tuple[Any, ...]) -> Codec | None:
        if cls not in _COLLECTIONS and cls not in _MAPPINGS:
            return None
        items = [self._choose(item) for item in arguments if item not in (..., ())]
        name = cls.__name__ + (f"[{', '.join(item.name for item in items)}]" if items else "")
        first, second, *_ = [*items, self._untyped, self._untyped]
        if cls in _MAPPINGS:
            return Dictionary(name, _MAPPINGS[cls], first, second, self.form.role)
        if cls is tuple and arguments and ... not in arguments:
            return Row(name, tuple, lambda: items)
        return Items(name, *_COLLECTIONS[cls], first, self.form.role)

    def _for_class(self, cls: Any, arguments: tuple[Any, ...]) -> Codec:
        name, serializer = cls.__name__, self.form.serializer
        if conversion := serializer.find(cls):
            return Added(cls, serializer, conversion)
        standard = STANDARD_TYPES.get(real_class(cls))
        if scalar := StandardScalar(standard, self.form.role) if standard else SCALARS.get(cls):
            return Convertible(scalar, serializer) if serializer else scalar
        if issubclass(cls, Enum):
            return Enumeration(name, cls)
        if hasattr(cls, "__get_pydantic_core_schema__") and "pydantic" in sys.modules:
            annotation = cls[arguments] if arguments else cls
            return Model(name, annotation, sys.modules["pydantic"], self.form)
        scope = self._inside(cls, getattr(cls, "__parameters__", ()), arguments)
        if dataclasses.is_dataclass(cls) and isinstance(cls, type):
            # A later release can add fields to the records that Pinfold itself submits.
            is_tolerant = self.form.is_tolerant or hasattr(cls, "_skips_unknown_fields")
            form = self.form._replace(is_tolerant=is_tolerant)
            return Dataclass(name, cls, lambda: scope._dataclass_fields(cls), form)
        if issubclass(cls, dict) and hasattr(cls, "__required_keys__"):
            return Record(name, dict, lambda: scope._dictionary_fields(cls), self.form)
        if issubclass(cls, tuple) and hasattr(cls, "_fields"):
            names = cls._fields
            return NamedRow(name, cls, lambda: [scope._field(cls, it) for it in names], self.form)
        problem = "cannot be rebuilt from JSON; use a dataclass, a model or the App's serializer"
        return (Unsupported if _admits_plain_data(cls) else Opaque)(name, self.form, problem)

    def _inside(self, owner: Any, parameters: tuple[Any, ...], arguments: tuple[Any, ...]) -> Scope:
        """Returns the scope of the body of a class or type alias."""
        module = getattr(sys.modules.get(owner.__module__), "__dict__", {})
        members = getattr(owner, "__dict__", {})
        local = {name: value for name, value in members.items() if isinstance(value, type)}
        local |= {variable.__name__: variable for variable in getattr(owner, "__type_params__", ())}
        local[owner.__name__] = owner
        if "<locals>" in getattr(owner, "__qualname__", ""):
            local = self.local | local
        variables = dict(zip(parameters, map(self._choose, arguments), strict=False))
        return Scope(module, local, self.form, variables)

    def _field(self, cls: type, name: str) -> Codec:
        """Returns the codec of a field, resolved in the scope of the class that declares it."""
        for base in cls.__mro__:
            annotations = read_annotations(base)
            if name in annotations:
                scope = self if base is cls else self._inside_base(cls, base)
                return scope.codec(annotations[name])
        return self._untyped

    def _inside_base(self, cls: type, base: type) -> Scope:
        written = (it for it in getattr(cls, "__orig_bases__", ()) if get_origin(it) is base)
        return self._inside(
            base, getattr(base, "__parameters__", ()), get_args(next(written, None))
        )

    def _dataclass_fields(self, cls: type) -> dict[str, Field]:
        def is_required(field: dataclasses.Field[Any]) -> bool:
            missing: object = dataclasses.MISSING
            return field.init and field.default is missing and field.default_factory is missing

        fields = dataclasses.fields(cls)
        return {it.name: Field(self._field(cls, it.name), is_required(it)) for it in fields}

    def _dictionary_fields(self, cls: Any) -> dict[str, Field]:
        def is_required(name: str, annotation: Any) -> bool:
            # `__required_keys__` ignores the qualifiers in annotations that are strings.
            text = getattr(annotation, "__forward_arg__", "")
            if "Required[" in text:
                return "NotRequired[" not in text
            return name in cls.__required_keys__

        annotations = read_annotations(cls).items()
        return {name: Field(self.codec(it), is_required(name, it)) for name, it in annotations}


def _admits_plain_data(cls: type) -> bool:
    """Returns ``True`` if JSON may be able to store an instance of ``cls`` without a conversion."""
    if getattr(cls, "_is_protocol", False) or issubclass(cls, (*PLAIN_TYPES, abc.Mapping)):
        return True
    return any(issubclass(plain, cls) for plain in PLAIN_TYPES)


def _is_qualified(annotation: Any) -> bool:
    """Returns ``True`` for a wrapper, such as ``Annotated``, that does not change the type."""
    origin = get_origin(annotation)
    module = getattr(origin, "__module__", "")
    name = getattr(origin, "_name", None) or getattr(origin, "__name__", "")
    return module in ("typing", "typing_extensions") and name in _QUALIFIERS
