import threading
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from . import _batch
from . import _wire as wire
from ._calls import Calls
from ._clock import Clock
from ._cluster import Cluster, Steps
from ._kinds import Kind
from ._types import Error, UnavailableError


class Entry[R](_batch.Entry):
    def __init__(self, take: bytes, end: float) -> None:
        super().__init__(take, end)
        self.queued = True
        self.to_send: list[Entry[R]] | None = None  # a batch that this entry's thread must send
        self.outcome: R | Error | None = None
        self.wakeup = threading.Lock()  # released once, when either of the two is set
        self.wakeup.acquire()


class Batcher[R]:
    """Batches the takes of many threads, without a thread of its own that a fork would lose.

    Every take joins the queue. Whenever another batch may start, the oldest takes leave the queue, and the thread of
    the newest among them sends them all, because its deadline is the last. A lone take is thus sent by its own thread.
    """

    def __init__(self, cluster: Cluster, clock: Clock, kind: Kind[R], run: Callable[[Steps[Any]], Any]) -> None:
        self._kind = kind
        self._seconds = cluster.timeout * kind.timeouts
        self._cluster = cluster
        self._clock = clock
        self._run = run
        self._lock = threading.Lock()
        self._queue: deque[Entry[R]] = deque()
        self._in_flight = 0
        self._starting = False  # a thread is about to send, and will take along whatever is in the queue by then

    def take(self, take: bytes) -> R:
        entry: Entry[R] = Entry(take, self._clock.now() + self._seconds)
        with self._lock:
            if len(self._queue) >= _batch.MAX_QUEUED:
                raise UnavailableError(_batch.QUEUE_FULL, uncertain=False, must_deny=True)
            self._queue.append(entry)
            self._start()
        try:
            if not entry.to_send:
                self._clock.wait(lambda step: entry.wakeup.acquire(timeout=step), entry.end)
        finally:  # also after an interrupt, because other threads may depend on this one
            sent = self._leave_queue(entry)
            if entry.to_send:
                self._send(entry.to_send)
        if entry.outcome is None:
            raise self._cluster.unavailable(_batch.TIMED_OUT, uncertain=sent and not self._kind.repeatable)
        if _batch.goes_alone(self._kind, entry.outcome) and self._clock.now() < entry.end:
            result: R = self._run(Calls(self._cluster, self._clock).alone(self._kind, wire.load(take), entry.end))
            return result
        if isinstance(entry.outcome, Error):
            raise entry.outcome
        return entry.outcome

    def _leave_queue(self, entry: Entry[R]) -> bool:
        """Make sure that the entry joins no later batch, and report whether it has joined one."""
        with self._lock:
            if entry.queued:
                self._queue.remove(entry)
            return not entry.queued

    def _send(self, batch: list[Entry[R]]) -> None:
        sender = batch[-1]
        sender.to_send = None
        outcomes: Sequence[R | Error] = ()
        try:
            self._gather(batch)
            outcomes = self._run(_batch.send(self._cluster, self._clock, self._kind, batch, sender.end))
        finally:
            outcomes = outcomes or [UnavailableError(_batch.INTERRUPTED, True, True) for _ in batch]
            for entry, outcome in zip(batch, outcomes):
                entry.outcome = outcome
                if entry is not sender:
                    entry.wakeup.release()
            with self._lock:
                self._in_flight -= 1
                if self._queue:
                    self._shed()
                self._start()

    def _gather(self, batch: list[Entry[R]]) -> None:
        """Let the threads that are ready to run add their takes, as in one turn of an event loop."""
        try:
            if self._in_flight > 1:
                self._clock.sleep(0)
        finally:
            with self._lock:
                if self._queue:
                    self._shed()
                    self._fill(batch)
                self._starting = False
                self._start()

    def _start(self) -> None:
        """Start a batch if one may start. The caller holds the lock."""
        if self._queue and not self._starting and self._in_flight < self._kind.in_flight:
            self._starting = True
            self._in_flight += 1
            batch: list[Entry[R]] = []
            self._fill(batch)
            batch[-1].to_send = batch
            batch[-1].wakeup.release()

    def _shed(self) -> None:
        for entry in _batch.shed(self._queue, self._seconds, self._clock):
            entry.queued = False
            entry.outcome = self._cluster.overloaded(_batch.BACKLOG)
            entry.wakeup.release()

    def _fill(self, batch: list[Entry[R]]) -> None:
        _batch.fill(batch, self._queue)
        for entry in batch:
            entry.queued = False
