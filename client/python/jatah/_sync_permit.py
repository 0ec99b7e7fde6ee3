"""Plays the turns of a permit in a daemon thread."""

import contextvars
import math
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ._cluster import Steps
from ._monotonic import monotonic
from ._permits import Holder, Permit
from ._waiting import seconds_until


class Lost(threading.Event):
    """It reads the clock, because a timer's thread could run later than the work when a frozen process resumes."""

    def __init__(self, holder: Holder) -> None:
        super().__init__()
        self._holder = holder

    def is_set(self) -> bool:
        if not self._holder.sure_for():
            self.set()
        return super().is_set()

    def wait(self, timeout: float | None = None) -> bool:
        end = math.inf if timeout is None else monotonic() + timeout
        while not self.is_set() and (left := end - monotonic()) > 0:
            super().wait(min(left, self._holder.sure_for(), 1.0))  # a timer stops while the machine is suspended
        return self.is_set()


@contextmanager
def hold(
    create: Callable[[Callable[[], None]], Holder], run: Callable[[Steps[float | None]], float | None], timeout: float
) -> Iterator[Permit[threading.Event]]:
    """`create` returns a Holder with the given `wake`. `timeout` is the client's."""
    wake, decided, released = threading.Event(), threading.Event(), threading.Event()
    holder = create(wake.set)
    lost = Lost(holder)

    def play() -> None:
        try:
            while (pause := run(holder.turn())) is not None:
                if holder.outcome is not None:
                    decided.set()
                    lost.is_set()  # wakes its waiters if a node has lost the permit
                if holder.has_tried_release:
                    released.set()
                wake.wait(None if pause == math.inf else pause)
                wake.clear()
        finally:
            decided.set()
            released.set()

    try:
        contextvars.Context().run(threading.Thread(target=play, name="jatah-permit", daemon=True).start)
        decided.wait(seconds_until(holder.deadline))
        yield Permit(holder.granted(), lost)
    finally:
        holder.end()
        released.wait(3 * timeout)  # for the call in flight and the release. A forked child has no thread to wait for.
