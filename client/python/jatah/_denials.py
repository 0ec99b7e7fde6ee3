import math
import re
import threading
from collections import OrderedDict
from dataclasses import replace

from ._monotonic import monotonic
from ._process import PerProcess
from ._table import digest
from ._types import Decision

MAX_DENIALS = 10_000
MAX_AGE = 1.0  # seconds, and so the longest that a reset or a larger quota goes unnoticed


class Denials:
    """Recent denials by their take, so that a client that ignores them costs the nodes little. Safe with threads."""

    def __init__(self) -> None:
        self._lock = PerProcess(threading.Lock)
        self._denials: OrderedDict[bytes, Decision] = OrderedDict()  # by digest, oldest first

    def add(self, take: bytes, denial: Decision) -> None:
        name = digest(take)
        with self._lock.get():
            self._denials[name] = denial
            self._denials.move_to_end(name)
            if len(self._denials) > MAX_DENIALS:
                self._denials.popitem(last=False)

    def get(self, take: bytes) -> Decision | None:
        """Return the denial as it would be now, if it still holds."""
        if not self._denials:
            return None
        with self._lock.get():
            now = monotonic()
            while self._denials and now - next(iter(self._denials.values())).received >= MAX_AGE:
                self._denials.popitem(last=False)
            denial = self._denials.get(digest(take))
        if denial is None:
            return None
        age = now - denial.received
        wait = math.inf if denial.retry_after is None else denial.retry_after
        return counted_down(denial, age) if age < min(wait, MAX_AGE) else None


def counted_down(denial: Decision, age: float) -> Decision:
    headers = dict(denial.headers)
    retry_after, reset_after = denial.retry_after, denial.reset_after
    if reset_after is not None:
        reset_after = max(0.0, reset_after - age)
    if retry_after is not None:
        before = str(math.ceil(retry_after))
        retry_after -= age
        after = headers["retry-after"] = str(math.ceil(retry_after))
        for name in ("x-ratelimit-reset", "ratelimit-reset"):
            if headers.get(name) == before:  # otherwise it is a Unix time
                headers[name] = after
        if before != after and "ratelimit" in headers:
            headers["ratelimit"] = re.sub(rf";t={before}\b", f";t={after}", headers["ratelimit"])
    return replace(denial, retry_after=retry_after, reset_after=reset_after, headers=headers)
