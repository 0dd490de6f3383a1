class Counter:
    """A counter shared by all clients that use the same path.

    The counter starts at 0, and each update is applied exactly once.
    """

    def __init__(self, client: Client, path: str) -> None:
        self._client, self.path = any_client(type(self), client), path

    @operation("counter_get")
    def get(self): ...

    @operation("counter_add")
    def add(self, addend): ...

    @operation("counter_set")
    def set(self, number): ...

    @operation("counter_compare_and_set")
    def compare_and_set(self, expected, number): ...
