

class Stat(_Stat):
    """The metadata of a znode."""

    __slots__ = ()

    if TYPE_CHECKING:
        # Without this override, mypy rejects `name in children` as a non-overlapping comparison.
        def __eq__(self, other: object, /) -> bool: ...
        def __hash__(self) -> int: ...
