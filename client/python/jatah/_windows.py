"""The windows of the library `limits` as inline limits, and their decisions as that library's counts, without I/O.

A decision is the JSON of the HTTP API. None stands for a take that a flood has kept from being decided. It reads
as a window that is used up.
"""

from functools import lru_cache

from limits.limits import GRANULARITIES

from ._types import InvalidError, UnavailableError
from ._wire import JSON, integer

CUT_OFF = "the server is cut off from its cluster, and has used up its share of the limit"


class Window:
    """A limit of so many hits in so many seconds."""

    def __init__(self, amount: int, seconds: int) -> None:
        self.amount = amount
        self.seconds = seconds
        # A fixed window also counts the hits that `limits` denies, so its counter has a quota that nobody reaches.
        self.ceiling = min(seconds * 10**9, 10**15)
        self.counter = f"{self.ceiling}/{seconds}s,algorithm=anchored_window,mode=strict"
        # Both other strategies use a log. A server would reject a huge amount that stands for "unlimited".
        self.log_size = min(amount, self.ceiling)
        self.log = f"{self.log_size}/{seconds}s,algorithm=sliding_log,mode=strict"

    def cost(self, cost: float) -> int:
        """A visitor may choose the cost, such as the size of an upload. A huge one must be denied, and not rejected."""
        cost = min(cost, self.ceiling + 1)
        if isinstance(cost, float) and cost.is_integer():  # Redis accepts 2.0 too
            cost = int(cost)
        return integer(cost, "cost")

    def refunds(self) -> list[tuple[str, int]]:
        """Return the limits and costs that clear a key. `limits` does not say which strategy it has used."""
        return [(limit, cost) for limit, cost in ((self.counter, self.ceiling), (self.log, self.log_size)) if cost]

    def count(self, d: JSON | None) -> int:
        """Return the hits in a fixed window."""
        if d is None or not d["allowed"]:
            return self.amount + 1
        source, cost, remaining = d["source"], int(d["cost"]), int(d["remaining"])
        if source == "allow":  # a full server has let the hit pass uncounted, as `overflow: allow` tells it to
            return cost
        if source == "fallback" and remaining:
            return self._count_in_share(cost, remaining)
        return self.ceiling - remaining

    def _count_in_share(self, cost: int, remaining: int) -> int:
        """A server that decides alone may have only 1/n of the ceiling, which would look like a huge count.

        Its 5 hits are then 5 to 15 in a cluster of three. That decides a limit of 4 or of 15, but none in between.
        """
        servers = round(self.ceiling / remaining)
        own = max(self.ceiling // servers - remaining, cost)
        asked = own if cost else own + 1  # a read asks about the next hit
        if asked <= self.amount < asked * servers:
            raise UnavailableError(CUT_OFF)
        return own * servers

    def acquired(self, d: JSON | None) -> bool:
        """Report whether a log has admitted a hit."""
        if d is None:
            return False
        if d.get("empty_share"):
            raise UnavailableError(CUT_OFF)
        return d["allowed"] is True

    def entries(self, d: JSON | None) -> tuple[int, float]:
        """Return the number of hits in a log, and the seconds until the oldest expires."""
        if d is None:
            return self.amount, 0.0
        if d["source"] == "allow" or d["remaining"] >= self.log_size:
            return 0, self.seconds
        wait = (d.get("refill_after_ms") or d["reset_after_ms"] or 0) / 1000 or self.seconds
        return self.log_size - d["remaining"], min(wait, self.seconds - 0.001)  # `limits` takes it modulo seconds


def window_of(key: str, expiry: int | None = None) -> Window:
    """Return the limit with which a key ends, because `limits` does not pass it to every call."""
    try:
        _, amount, multiples, unit = key.rsplit("/", 3)
        window = _parse(amount, multiples, unit)
    except (ValueError, KeyError):
        window = None
    if window is None or expiry not in (None, window.seconds):
        raise InvalidError("the key must end with its limit, as those of RateLimitItem.key_for do", "key")
    return window


@lru_cache(1024)
def _parse(amount: str, multiples: str, unit: str) -> Window:
    return Window(int(amount), int(multiples) * GRANULARITIES[unit].GRANULARITY.seconds)
