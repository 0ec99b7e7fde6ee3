import contextvars
import threading
from contextlib import suppress

from . import _batch
from ._clock import Clock
from ._cluster import Cluster
from ._sync_transport import Transport

MAX_PROBES = 4  # at a time; a DNS lookup cannot be interrupted, so threads could otherwise pile up


class Stopped(Exception):
    """The client was closed."""


class ProbeClock(Clock):
    """A call reads its clock at every tick while it waits for a response, so that is where it can be stopped."""

    stopped = False

    def now(self) -> float:
        if self.stopped:
            raise Stopped
        return super().now()


class Probes:
    """The probes of one process. Each has a daemon thread and a connection of its own, which end with it."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._running: set[ProbeClock] = set()

    def start(self, take: bytes) -> bool:
        """Send a take in the background. Return False if the process cannot start a thread."""
        if len(self._running) >= MAX_PROBES:
            return True
        clock = ProbeClock(self._cluster.timeout)
        self._running.add(clock)
        thread = threading.Thread(target=self._run, args=(take, clock), name="jatah-probe", daemon=True)
        try:
            contextvars.Context().run(thread.start)  # tracing libraries pass on the context in which a thread starts
        except RuntimeError:
            self._running.discard(clock)
            return False
        return True

    def stop(self) -> None:
        for clock in self._running.copy():
            clock.stopped = True

    def _run(self, take: bytes, clock: ProbeClock) -> None:
        transport = Transport(self._cluster, clock)
        try:
            with suppress(Exception):  # the Cluster has noted the outcome, and nobody else waits for it
                transport.run(_batch.probe(self._cluster, clock, take))
        finally:
            transport.close_idle()
            self._running.discard(clock)
