

class _Children(NamedTuple):
    names: list[str]
    """The names of the children, without the parent's path and in no particular order."""
    stat: Stat
    """The stat of the parent znode."""


class Children(_Children):
    """The children and stat of a znode.

    The object unpacks as ``(names, stat)``, but ``len`` and ``in`` operate on the names.

    :ivar names: The names of the children, without the parent's path and in no particular order.
    :ivar stat: The stat of the parent znode.
    """

    __slots__ = ()

    def __len__(self) -> int:
        return len(self.names)

    def __contains__(self, name: object) -> bool:
        return name in self.names

    @classmethod
    def _make(cls, fields: Iterable[Any]) -> Children:  # type: ignore[override]
        # The inherited `_make` checks the field count with `len`, which this class overrides.
        return cls(*fields)
