"""Plays the turns of a permit in tasks that no caller can cancel."""

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from ._cluster import Steps
from ._permits import Holder, Permit
from ._waiting import seconds_until

type Start = Callable[[Steps[float | None]], asyncio.Task[float | None]]


class Lost(asyncio.Event):
    """It also reads the clock, because its timer could run later than the work when a blocked loop resumes."""

    def __init__(self, holder: Holder) -> None:
        super().__init__()
        self._holder = holder
        self._timer: asyncio.TimerHandle | None = None

    def is_set(self) -> bool:
        return super().is_set() or not self._holder.sure_for()

    def watch(self) -> None:
        """Follow a change of the permit."""
        if self._timer:
            self._timer.cancel()
        if not (left := self._holder.sure_for()):
            self.set()
        elif left < math.inf:  # a timer stops while the machine is suspended
            self._timer = asyncio.get_running_loop().call_later(min(left, 1.0), self.watch)


class Player:
    """Between two turns, it has only a timer, so that `aclose` does not wait for the end of the permit."""

    def __init__(self, create: Callable[[Callable[[], None]], Holder], start: Start) -> None:
        self.holder = create(self.wake)
        self.lost = Lost(self.holder)
        self.decided, self.released = asyncio.Event(), asyncio.Event()
        self._start = start
        self._timer: asyncio.TimerHandle | None = None
        self._playing = self._woken = False

    def wake(self) -> None:
        self._woken = self._playing
        if self._timer:
            self._timer.cancel()
        if not self._playing:
            self._playing = True
            self._start(self.holder.turn()).add_done_callback(self._played)

    def _played(self, turn: asyncio.Task[float | None]) -> None:
        self._playing, pause = False, None
        try:
            pause = 0.0 if turn.cancelled() else turn.result()  # asyncio.run cancels all tasks at its end
        finally:
            if self.holder.outcome is not None or pause is None:
                self.decided.set()
                self.lost.watch()
            if self.holder.has_tried_release or pause is None:
                self.released.set()
        if pause is not None and (self._woken or pause < math.inf):
            self._timer = asyncio.get_running_loop().call_later(0 if self._woken else pause, self.wake)


@asynccontextmanager
async def hold(create: Callable[[Callable[[], None]], Holder], start: Start) -> AsyncIterator[Permit[asyncio.Event]]:
    """`create` returns a Holder with the given `wake`."""
    player = Player(create, start)
    try:
        player.wake()
        with suppress(TimeoutError):
            await asyncio.wait_for(player.decided.wait(), seconds_until(player.holder.deadline))
        yield Permit(player.holder.granted(), player.lost)
    finally:
        player.holder.end()
        await player.released.wait()
