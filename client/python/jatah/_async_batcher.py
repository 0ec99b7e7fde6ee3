import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from . import _batch
from ._batch import Outcome
from ._cluster import Cluster, Steps
from ._event_loop import Scheduler
from ._types import Decision, Error, UnavailableError


class Entry(_batch.Entry):
    def __init__(self, take: bytes, end: float, future: "asyncio.Future[Decision]") -> None:
        super().__init__(take, end)
        self.future = future

    def abandoned(self) -> bool:
        return self.future.done()

    def settle(self, outcome: Outcome) -> None:
        if self.future.done():  # the caller was cancelled, or has timed out
            return
        if isinstance(outcome, Error):
            self.future.set_exception(outcome)
        else:
            self.future.set_result(outcome)


class Batcher:
    """Batches the takes of one event loop. Each batch has its own task, so a cancelled caller disturbs no other."""

    def __init__(
        self, cluster: Cluster, scheduler: Scheduler, run: Callable[[Steps[list[Outcome]]], Awaitable[list[Outcome]]]
    ) -> None:
        self._cluster = cluster
        self._scheduler = scheduler
        self._run = run
        self._queue: deque[Entry] = deque()
        self._in_flight = 0
        self._starting = False  # a task will take the queue in the next turn of the loop
        scheduler.checks.add(self._expire_queued)

    def take(self, take: bytes) -> "asyncio.Future[Decision]":
        if len(self._queue) >= _batch.MAX_QUEUED:
            raise UnavailableError(_batch.QUEUE_FULL, uncertain=False, must_deny=True)
        entry = Entry(take, self._scheduler.clock.now() + self._cluster.timeout, self._scheduler.loop.create_future())
        self._queue.append(entry)
        self._start()
        return entry.future

    def _start(self) -> None:
        if self._queue and not self._starting and self._in_flight < _batch.MAX_IN_FLIGHT:
            self._starting = True
            self._in_flight += 1
            self._scheduler.spawn(self._send())

    async def _send(self) -> None:
        # The other callers of this turn join, and a loop that was blocked notices connections that were closed.
        await asyncio.sleep(0)
        self._starting = False
        for entry in _batch.shed(self._queue, self._cluster, self._scheduler.clock):
            entry.settle(self._cluster.overloaded(_batch.BACKLOG))
        batch: list[Entry] = []
        _batch.fill(batch, self._queue)
        self._start()
        expire = partial(self._expire_sent, batch)
        self._scheduler.checks.add(expire)
        outcomes: Sequence[Outcome] = ()
        try:
            if batch:
                outcomes = await self._run(_batch.send(self._cluster, self._scheduler.clock, batch, batch[-1].end))
        except Exception as error:
            outcomes = [UnavailableError(repr(error), True, True) for _ in batch]
        finally:
            self._scheduler.checks.discard(expire)
            self._in_flight -= 1
            outcomes = outcomes or [UnavailableError(_batch.INTERRUPTED, True, True) for _ in batch]
            for entry, outcome in zip(batch, outcomes):
                entry.settle(outcome)
        self._start()

    def _expire_queued(self, now: float) -> None:
        while self._queue and self._queue[0].end <= now:
            self._queue.popleft().settle(self._cluster.unavailable(_batch.TIMED_OUT, uncertain=False))

    def _expire_sent(self, batch: list[Entry], now: float) -> None:
        for entry in batch:
            # Takes that expire with the request wait for its error, which tells whether it was sent.
            if entry.end > min(now, batch[-1].end - self._scheduler.clock.tick):
                return
            if not entry.abandoned():
                entry.settle(self._cluster.unavailable(_batch.TIMED_OUT, uncertain=True))
