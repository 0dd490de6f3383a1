class _Held(flavour.Held):
    def release(self, timeout: float | None = None) -> Reply[None]:
        """Releases the resource. Releasing it again does nothing.

        Raises :class:`CallTimeoutError` if no server responds within ``timeout`` seconds. In that
        case the resource is released when the session ends, at the latest.
        """
        try:
            if self._released and not self._client._native.is_open():
                return self._client.close()
            if not self._released and isinstance(self, _recipes.Hold):
                self._alarm.release()
            return self._end_with(Op.recipe(self._release_op, self._recipe), timeout)
        except BaseException:
            self._abandon()
            raise


class _Hold(_Held, _recipes.Hold):
    @operation("hold_write")
    def write(self, ops):
        """{doc}

        Returns the same results as :meth:`Client.multi`.
        """
        ...


class _Events(flavour.Events[_T]):
    def close(self, timeout: float | None = None) -> Reply[None]:
        """Stops the recipe. The iterator ends after yielding the events already received.

        A callback is not called again, but a call that has started is not waited for.
        """
        return self._close_recipe(timeout)
