import threading
from collections import deque
from collections.abc import Callable, Sequence

from . import _batch
from ._batch import Outcome
from ._clock import Clock
from ._cluster import Cluster, Steps
from ._types import Decision, Error, UnavailableError


class Entry(_batch.Entry):
    def __init__(self, take: bytes, end: float) -> None:
        super().__init__(take, end)
        self.queued = False
        self.to_send: list[Entry] | None = None  # a batch that this entry's thread must send
        self.outcome: Outcome | None = None
        self.wakeup = threading.Lock()  # released once, when either of the two is set
        self.wakeup.acquire()


class Batcher:
    """Batches the takes of many threads, without a thread of its own that a fork would lose.

    A thread sends its take at once if fewer than MAX_IN_FLIGHT batches are under way, and queues it otherwise. A thread
    that has finished a batch forms the next one and hands it to its newest member, whose deadline is the last.
    """

    def __init__(self, cluster: Cluster, clock: Clock, run: Callable[[Steps[list[Outcome]]], list[Outcome]]) -> None:
        self._cluster = cluster
        self._clock = clock
        self._run = run
        self._lock = threading.Lock()
        self._queue: deque[Entry] = deque()
        self._in_flight = 0

    def take(self, take: bytes) -> Decision:
        entry = Entry(take, self._clock.now() + self._cluster.timeout)
        with self._lock:
            if self._in_flight < _batch.MAX_IN_FLIGHT:
                self._in_flight += 1
                entry.to_send = [entry]
                entry.wakeup.release()
            elif len(self._queue) < _batch.MAX_QUEUED:
                entry.queued = True
                self._queue.append(entry)
            else:
                raise self._cluster.overloaded(_batch.QUEUE_FULL)
        try:
            self._clock.wait(lambda step: entry.wakeup.acquire(timeout=step), entry.end)
        finally:  # also after an interrupt, because other threads may depend on this one
            sent = self._leave_queue(entry)
            if entry.to_send:
                self._send(entry.to_send)
        if entry.outcome is None:
            raise self._cluster.unavailable(_batch.TIMED_OUT, uncertain=sent)
        if isinstance(entry.outcome, Error):
            raise entry.outcome
        return entry.outcome

    def _leave_queue(self, entry: Entry) -> bool:
        """Make sure that the entry joins no later batch, and report whether it has joined one."""
        with self._lock:
            if entry.queued:
                self._queue.remove(entry)
            return not entry.queued

    def _send(self, batch: list[Entry]) -> None:
        sender = batch[-1]
        sender.to_send = None
        outcomes: Sequence[Outcome] = ()
        try:
            if self._queue:  # these takes have arrived while this thread was waking up
                with self._lock:
                    self._fill(batch)
            outcomes = self._run(_batch.send(self._cluster, self._clock, batch, sender.end))
        finally:
            outcomes = outcomes or [UnavailableError(_batch.INTERRUPTED, True, True) for _ in batch]
            for entry, outcome in zip(batch, outcomes):
                entry.outcome = outcome
                if entry is not sender:
                    entry.wakeup.release()
            self._hand_over()

    def _hand_over(self) -> None:
        batch: list[Entry] = []
        with self._lock:
            self._fill(batch)
            if not batch:
                self._in_flight -= 1
                return
            batch[-1].to_send = batch
            batch[-1].wakeup.release()

    def _fill(self, batch: list[Entry]) -> None:
        _batch.fill(batch, self._queue)
        for entry in batch:
            entry.queued = False
