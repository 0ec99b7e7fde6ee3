import math
import threading
from time import monotonic

from ._process import PerProcess
from ._types import UnavailableError


class Outage:
    """Lets only one request of the middleware at a time wait for silent nodes. It is safe with threads."""

    def __init__(self, timeout: float) -> None:
        self.failed_at = monotonic()  # of the latest call
        self._timeout = timeout
        self._lock = PerProcess(threading.Lock)
        self._probe_expires = -math.inf  # a probe never ends if its event loop stops, or in a forked child

    def begin_probe(self) -> bool:
        """Report whether the caller is the probe, and must end it. Raise UnavailableError if another caller is."""
        with self._lock.get():
            now = monotonic()
            if now < self._probe_expires:
                raise UnavailableError("no node answers, and another request is probing them", False, must_deny=False)
            if now - self.failed_at >= self._timeout:  # an old failure says nothing about the nodes, so all try them
                return False
            self._probe_expires = now + 2 * self._timeout
            return True

    def end_probe(self) -> None:
        self._probe_expires = -math.inf
