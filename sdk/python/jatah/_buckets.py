import math
import threading
from dataclasses import dataclass
from time import monotonic

MAX_KEYS = 10_000


@dataclass(frozen=True, kw_only=True)
class LocalLimit:
    """A fallback that gives each key a token bucket in each process. Its usage is not reported to the nodes.

    A request costs its `cost`, or 1 if the nodes would have priced it by its path. It costs at most `burst`, or it
    could never pass.
    """

    per_second: float
    burst: int

    def __post_init__(self) -> None:
        if not (0 < self.per_second < math.inf and 1 <= self.burst < math.inf):
            raise ValueError("a LocalLimit needs a positive per_second and a burst of at least 1")


class Buckets:
    """A token bucket for each of up to MAX_KEYS keys. It is safe with threads."""

    def __init__(self, limit: LocalLimit) -> None:
        self._limit = limit
        self._lock = threading.Lock()
        self._full_at: dict[str, float] = {}  # by time.monotonic

    def take(self, key: str, cost: int = 1) -> float:
        """Spend the cost, but at most the burst, and return 0. Or return the seconds until that is possible."""
        cost = min(cost, self._limit.burst)
        with self._lock:
            now = monotonic()
            refill = max(0.0, self._full_at.get(key, now) - now)
            wait = refill - (self._limit.burst - cost) / self._limit.per_second
            if wait > 0:
                return wait
            if key not in self._full_at and len(self._full_at) >= MAX_KEYS:
                self._evict()
            self._full_at[key] = now + refill + cost / self._limit.per_second
            return 0.0

    def _evict(self) -> None:
        """Forget the tenth of the buckets that are fullest, so that a flood of new keys refills no empty one."""
        for key in sorted(self._full_at, key=self._full_at.__getitem__)[: MAX_KEYS // 10]:
            del self._full_at[key]
