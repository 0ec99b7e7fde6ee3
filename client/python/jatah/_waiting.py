"""The queues of `wait`, one for each key.

If every waiter booked its own tokens, those who give up would leave bookings that nobody uses, and under overload the
rate would fall to zero. So only the head of a queue books, and the next waiter inherits what it leaves behind.
"""

import math
import threading
from collections import OrderedDict
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple, Protocol
lazy import asyncio  # it imports ssl

from . import _wire as wire
from ._calls import Calls
from ._cluster import Steps, backoff
from ._monotonic import monotonic
from ._types import DeadlineError, Decision, InvalidError, UnavailableError

MAX_WAIT_MS = 60_000  # the longest delay that a node books
BLOCKED_PAUSE = 5.0  # seconds; a block may be lifted long before it expires
LAST_TRY = 0.1  # seconds before the deadline, after which a failure is final
MAX_ABANDONED = 10_000  # queues without waiters that keep a booking


class Event(Protocol):
    def set(self) -> None: ...


def deadline(timeout: float | None) -> float:
    """Return the end of a wait, by monotonic()."""
    if timeout is not None and math.isnan(timeout):
        raise InvalidError("timeout must be a number of seconds, or None", "timeout")
    return math.inf if timeout is None else monotonic() + timeout


def seconds_until(end: float) -> float | None:
    return None if end == math.inf else max(0.0, end - monotonic())


def too_late() -> DeadlineError:
    return DeadlineError("the request cannot be allowed within the timeout")


class Waiter(NamedTuple):
    turn: Event  # set when it is the head
    cost: int
    end: float  # by monotonic()


class WaitQueue:
    """The waiters of one key, and the tokens that are booked for them. Only the head calls its methods."""

    def __init__(self, subject: wire.JSON) -> None:
        self.waiters: OrderedDict[Waiter, None] = OrderedDict()
        self.last: Waiter | None = None  # the newest of them, which the head may read without the lock
        self.request: asyncio.Task[float] | None = None  # a booking in flight, which outlives a cancelled head
        self.due = -math.inf  # when the booked tokens may be used, by monotonic()
        self._subject = subject
        self._tokens = 0
        self._decision: Decision | None = None

    def covers(self, cost: int) -> bool:
        return self._decision is not None and self._tokens >= cost

    def worth_inheriting(self) -> bool:
        """A booking that is past its time is not, because its heir would depart together with the next waiter."""
        return self.due > monotonic() or (self.request is not None and not self.request.done())

    def book(self, calls: Calls, cost: int, end: float) -> Steps[float]:
        """Try once to book what is missing of `cost`. Return the seconds to pause before the next try."""
        left = end - monotonic()
        if left <= 0:
            raise too_late()
        missing = max(0, cost - self._tokens)
        # Under overload the head is always about to give up. It books even what only a later waiter can use, so that
        # those in between need no round trip to learn that they are too late.
        last = self.last
        patience = left + max(0.0, last.end - end) if last and last.cost == cost and end < math.inf else left
        max_wait_ms = int(min(MAX_WAIT_MS, patience * 900))  # a tenth is for the round trip
        body = {**self._subject, "cost": missing, "max_wait_ms": max_wait_ms}
        try:
            # A waiter with a millisecond left must not make a healthy node look stalled.
            d = wire.decision(*(yield from calls.post("take", body, seconds=max(left, calls.cluster.timeout / 4))))
        except UnavailableError as error:
            # Another node may answer, or the key soon has a new owner, or the client a free connection. A booking whose
            # response was lost only costs its tokens.
            left = end - monotonic()
            if not (error.uncertain or error._timed_out or error.must_deny) or left < LAST_TRY:
                raise
            return min(1.0, left / 2)
        if d.allowed:
            self._tokens += missing
            self._decision = d
            self.due = max(self.due, d.received + d.delay)
            return 0.0
        if d.retry_after is None and d.source in ("local", "owner"):  # a fallback's denial ends with the outage
            raise InvalidError(f"waiting will not help: {d.reason}")
        pause = (1.0 if d.retry_after is None else d.retry_after) + backoff(0)
        if monotonic() + pause >= end:
            raise too_late()
        return min(pause, BLOCKED_PAUSE) if d.blocked else pause

    def delay(self, end: float) -> float:
        """Return the seconds until the booked tokens may be used."""
        now = monotonic()
        if self.due > max(now, end):
            raise too_late()
        return max(0.0, self.due - now)

    def spend(self, cost: int) -> Decision:
        decision = self._decision
        assert decision is not None
        self._tokens -= cost
        if self._tokens == 0:
            self._decision = None
        return decision


class WaitQueues:
    """It is safe with threads."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._active: dict[bytes, WaitQueue] = {}
        self._abandoned: OrderedDict[bytes, WaitQueue] = OrderedDict()

    @contextmanager
    def join(self, subject: wire.JSON, waiter: Waiter) -> Iterator[WaitQueue]:
        """Hold a place in the key's queue."""
        name = wire.dump(subject)
        with self._lock:
            queue = self._active.get(name) or self._abandoned.pop(name, None)
            if queue is None or not (queue.waiters or queue.worth_inheriting()):
                queue = WaitQueue(subject)
            self._active[name] = queue
            queue.waiters[waiter] = None
            queue.last = waiter
            next(iter(queue.waiters)).turn.set()
        try:
            if queue.due > max(waiter.end, monotonic()):
                raise too_late()
            yield queue
        finally:
            self._leave(name, queue, waiter)

    def _leave(self, name: bytes, queue: WaitQueue, waiter: Waiter) -> None:
        with self._lock:
            del queue.waiters[waiter]
            queue.last = next(reversed(queue.waiters), None)
            if queue.waiters:
                next(iter(queue.waiters)).turn.set()
                return
            del self._active[name]
            if queue.worth_inheriting():
                self._abandoned[name] = queue
                if len(self._abandoned) > MAX_ABANDONED:
                    self._abandoned.popitem(last=False)
