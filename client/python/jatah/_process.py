import os
from collections.abc import Callable


class PerProcess[T]:
    """A value that each process creates at its first use.

    A forked child must not share its parent's connections, or inherit a lock that another thread held. Late creation
    also gives a gevent worker the patched locks and sockets.
    """

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._values: dict[int, T] = {}

    def get(self) -> T:
        pid = os.getpid()
        if pid not in self._values:
            value = self._values.setdefault(pid, self._create())  # atomic, so racing threads agree
            self._values = {pid: value}  # a later child may get the ID of a dead ancestor
        return self._values[pid]
