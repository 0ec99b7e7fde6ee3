import math
import threading
from collections.abc import Sequence

from ._monotonic import monotonic
from ._process import PerProcess
from ._table import Name, Table

# Buckets count time in integer ticks. With floats, rounding could deny the last request of a burst.
SECOND = 10**18


class Bucket:
    """The size and the rate of a token bucket."""

    __slots__ = ("burst", "interval")

    def __init__(self, burst: int, per_second: float) -> None:
        if not (isinstance(burst, int) and burst >= 0 and 0 < per_second < math.inf):
            raise ValueError("a bucket needs a burst of 0 or more and a positive rate")
        self.burst = burst
        self.interval = int(SECOND / per_second)  # ticks for one token


class Usage:
    """When each bucket of each key is full again. It is safe with threads."""

    def __init__(self) -> None:
        self._lock = PerProcess(threading.Lock)
        # The keys that are full soonest are evicted, so that a flood of new keys refills no empty one.
        self._full_at: Table[list[int]] = Table(max)

    def take(
        self, key: Name, buckets: Sequence[Bucket], cost: int = 1, empty: int = 0, empty_full_at: float = 0.0
    ) -> float:
        """Charge all buckets and return 0, or charge none and return the seconds to wait, which may be infinite.

        The bucket at the index `empty`, or else the last, is not full before `empty_full_at`, by monotonic().
        """
        if cost == 0:
            return 0.0
        if any(cost > bucket.burst for bucket in buckets):
            return math.inf
        with self._lock.get():
            now, wait = int(monotonic() * SECOND), 0
            before = self._full_at.get(key, [])
            full_at = before + [now] * (len(buckets) - len(before))
            empty = min(empty, len(buckets) - 1)
            full_at[empty] = max(full_at[empty], int(empty_full_at * SECOND))
            for i, bucket in enumerate(buckets):
                full_at[i] = max(full_at[i], now) + cost * bucket.interval
                wait = max(wait, full_at[i] - now - bucket.burst * bucket.interval)
            if wait == 0:
                self._full_at.put(key, full_at)
            return wait / SECOND
