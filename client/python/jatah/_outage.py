import math
import threading
from time import monotonic

from ._process import PerProcess
from ._types import UnavailableError

MAX_AGE = 10  # timeouts


class Outage:
    """Keeps the middleware's requests from waiting for nodes that do not answer. It is safe with threads.

    Nothing here waits for the end of a probe, which never comes in a forked child or after its event loop has stopped.
    """

    def __init__(self, timeout: float, cause: str) -> None:
        self._timeout = timeout
        self._lock = PerProcess(threading.Lock)
        self._next_probe = -math.inf
        self.renew(cause)

    def renew(self, cause: str) -> None:
        self._failed_at, self._cause = monotonic(), cause

    def is_recent(self) -> bool:
        """An old failure says nothing about the nodes, so requests then try them again."""
        return monotonic() - self._failed_at < MAX_AGE * self._timeout

    def claim_probe(self) -> bool:
        """Report whether the caller should start a probe, which is true once in half a timeout."""
        with self._lock.get():
            now = monotonic()
            if now < self._next_probe:
                return False
            self._next_probe = now + self._timeout / 2
            return True

    def error(self) -> UnavailableError:
        return UnavailableError(self._cause, uncertain=False, must_deny=False)
