import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any

from . import _batch
from . import _wire as wire
from ._calls import Calls
from ._cluster import Cluster, Steps
from ._event_loop import Scheduler
from ._kinds import Kind
from ._types import Error, UnavailableError


class Entry[R](_batch.Entry):
    def __init__(self, take: bytes, end: float, future: asyncio.Future[R], persistent: bool) -> None:
        super().__init__(take, end)
        self.future = future
        self._persistent = persistent

    def abandoned(self) -> bool:
        return self.future.done() and not self._persistent

    def settle(self, outcome: R | Error) -> None:
        if self.future.done():  # the caller was cancelled, or has timed out
            return
        if isinstance(outcome, Error):
            self.future.set_exception(outcome)
        else:
            self.future.set_result(outcome)


class Batcher[R]:
    """Batches the takes of one event loop. Each batch has its own task, so a cancelled caller disturbs no other."""

    def __init__(
        self, cluster: Cluster, scheduler: Scheduler, kind: Kind[R], run: Callable[[Steps[Any]], Awaitable[Any]]
    ) -> None:
        self._kind = kind
        self._seconds = cluster.timeout * kind.timeouts
        self._cluster = cluster
        self._scheduler = scheduler
        self._run = run
        self._queue: deque[Entry[R]] = deque()
        self._in_flight = 0
        self._starting = False  # a task will take the queue in the next turn of the loop
        scheduler.checks.add(self._expire_queued)

    def is_full(self) -> bool:
        return len(self._queue) >= _batch.MAX_QUEUED

    def take(self, take: bytes) -> asyncio.Future[R]:
        if self.is_full():
            raise UnavailableError(_batch.QUEUE_FULL, uncertain=False, must_deny=True)
        end = self._scheduler.clock.now() + self._seconds
        entry: Entry[R] = Entry(take, end, self._scheduler.loop.create_future(), self._kind.persistent)
        self._queue.append(entry)
        self._start()
        return entry.future

    def _start(self) -> None:
        if self._queue and not self._starting and self._in_flight < self._kind.in_flight:
            self._starting = True
            self._in_flight += 1
            self._scheduler.spawn(self._send())

    async def _send(self) -> None:
        # The other callers of this turn join, and a loop that was blocked notices connections that were closed.
        await asyncio.sleep(0)
        self._starting = False
        for entry in _batch.shed(self._queue, self._seconds, self._scheduler.clock):
            entry.settle(self._cluster.overloaded(_batch.BACKLOG))
        batch: list[Entry[R]] = []
        _batch.fill(batch, self._queue)
        self._start()
        expire = partial(self._expire_sent, batch)
        self._scheduler.checks.add(expire)
        outcomes: Sequence[R | Error] = ()
        try:
            if batch:
                steps = _batch.send(self._cluster, self._scheduler.clock, self._kind, batch, batch[-1].end)
                outcomes = await self._run(steps)
        except Exception as error:
            outcomes = [UnavailableError(repr(error), True, True) for _ in batch]
        finally:
            self._scheduler.checks.discard(expire)
            self._in_flight -= 1
            outcomes = outcomes or [UnavailableError(_batch.INTERRUPTED, True, True) for _ in batch]
            for entry, outcome in zip(batch, outcomes):
                if _batch.goes_alone(self._kind, outcome) and self._scheduler.clock.now() < entry.end:
                    self._scheduler.spawn(self._send_alone(entry))
                else:
                    entry.settle(outcome)
        self._start()

    async def _send_alone(self, entry: Entry[R]) -> None:
        outcome: R | Error = UnavailableError(_batch.INTERRUPTED, True, True)
        try:
            calls = Calls(self._cluster, self._scheduler.clock)
            outcome = await self._run(calls.alone(self._kind, wire.load(entry.take), entry.end))
        except Error as error:
            outcome = error
        finally:
            entry.settle(outcome)

    def _expire_queued(self, now: float) -> None:
        while self._queue and self._queue[0].end <= now:
            self._queue.popleft().settle(self._cluster.unavailable(_batch.TIMED_OUT, uncertain=False))

    def _expire_sent(self, batch: list[Entry[R]], now: float) -> None:
        for entry in batch:
            # Takes that expire with the request wait for its error, which tells whether it was sent.
            if entry.end > min(now, batch[-1].end - self._scheduler.clock.tick):
                return
            if not entry.abandoned():
                entry.settle(self._cluster.unavailable(_batch.TIMED_OUT, uncertain=not self._kind.repeatable))
