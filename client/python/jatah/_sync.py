import threading
import time
from collections.abc import Iterable
from contextlib import AbstractContextManager
from functools import partial
from typing import Any
lazy import ssl  # gevent must patch it first

from . import _calls, _waiting
from . import _wire as wire
from ._clock import Clock
from ._cluster import Cluster
from ._kinds import BARE_TAKE, CHARGE, PEEK, REFUND, TAKE, Kind
from ._permits import Holder, Holders, Permit
from ._process import PerProcess
from ._sync_batcher import Batcher
from ._types import Decision, Key, Quota, Result, State, Take


class ProcessState:
    """The part of a Client that belongs to one process."""

    def __init__(self, cluster: Cluster) -> None:
        from ._sync_probes import Probes
        from ._sync_transport import Transport  # http.client imports ssl, which gevent must patch first

        clock = Clock(cluster.timeout)
        self.transport = Transport(cluster, clock)
        self.calls = _calls.Calls(cluster, clock)
        self.batcher = Batcher(cluster, clock, TAKE, self.transport.run)
        self.bare_batcher = Batcher(cluster, clock, BARE_TAKE, self.transport.run)
        kinds: list[Kind[Any]] = [REFUND, CHARGE, PEEK]
        self._batchers = {kind: Batcher(cluster, clock, kind, self.transport.run) for kind in kinds}
        self.probes = Probes(cluster)
        self.waiting = _waiting.WaitQueues()
        self.holders = Holders()

    def post(self, op: str, body: wire.JSON) -> _calls.Answer:
        return self.transport.run(self.calls.post(op, body))

    def call[R](self, kind: Kind[R], body: wire.JSON) -> R:
        """Make a refund, a charge or a peek, in a batch if the nodes have offered that."""
        batcher: Batcher[R] = self._batchers[kind]
        if self.calls.cluster.batched.get(kind.op):
            return batcher.take(wire.dump(body))
        return self.transport.run(self.calls.alone(kind, body))


class Client:
    """A client for the nodes at `addrs`. Create one and share it; it is safe with threads, gevent and forks.

    An address without a scheme uses HTTPS if `tls` is set. `timeout` bounds a call with all its retries, in seconds.
    Refund and charge get ten times as long, and only the system's resolver bounds a DNS lookup. Calls raise
    InvalidError or UnavailableError. A call that may have been applied is never repeated, and fails as uncertain.
    A batch of takes is sent by one of its callers, so if that thread or greenlet is killed, the other takes fail as
    uncertain too.

    In every call, `plan` names one of the limit's plans, and `quota` replaces the quota of the limit or plan.
    """

    def __init__(
        self, addrs: str | Iterable[str], *, token: str = "", tls: ssl.SSLContext | None = None, timeout: float = 1.0
    ) -> None:
        self._cluster = cluster = Cluster(addrs, token, tls, timeout)
        self._state = PerProcess(lambda: ProcessState(cluster))

    def take(self, limit: str, key: Key, cost: int = 1, *, plan: str = "", quota: Quota | None = None) -> Decision:
        """Decide one request.

        Concurrent takes share a request, which is retried only if it certainly was not applied.
        """
        body = wire.take(limit, key, cost, plan, quota)
        return self._state.get().batcher.take(wire.dump(body))

    def take_all(self, takes: Iterable[Take]) -> Result:
        """Charge every key or none."""
        return wire.result(*self._state.get().post("take-all", _calls.several(takes)))

    def wait(
        self, limit: str, key: Key, cost: int = 1, *, plan: str = "", quota: Quota | None = None,
        timeout: float | None = None,
    ) -> Decision:
        """Wait until the request is allowed. The callers of one key pass in the order of their arrival.

        Raise DeadlineError as soon as it is known that `timeout` seconds cannot suffice.
        """
        state, turn, end = self._state.get(), threading.Event(), _waiting.deadline(timeout)
        waiter = _waiting.Waiter(turn, wire.integer(cost, "cost"), end)
        with state.waiting.join(wire.subject(limit, key, plan, quota), waiter) as queue:
            if not turn.wait(_waiting.seconds_until(end)):
                raise _waiting.too_late()
            while not queue.covers(cost):
                time.sleep(state.transport.run(queue.book(state.calls, cost, end)))
            time.sleep(queue.delay(end))
            return queue.spend(cost)

    def permit(
        self, limit: str, key: Key, *, wait: bool = False, timeout: float | None = None, plan: str = "",
        max: int | None = None,
    ) -> AbstractContextManager[Permit[threading.Event]]:
        """Hold a permit of a concurrency limit during a `with` block, which never runs without one.

        If none is free, raise DeniedError. With `wait`, wait in turn instead, also while the nodes fail, and raise
        DeadlineError after `timeout` seconds. `max` replaces the number of permits of the limit or plan.

        A thread renews the permit. If that fails, it sets the event `lost` before the slot can go to another holder.
        """
        from ._sync_permit import hold  # it subclasses threading.Event, which gevent must patch first

        state = self._state.get()
        create = partial(Holder, state.holders, state.calls, wire.acquire(limit, key, plan, max), wait, timeout)
        return hold(create, state.transport.run, self._cluster.timeout)

    def pause(self, limit: str, key: Key, seconds: float, *, plan: str = "", quota: Quota | None = None) -> None:
        """Deny a key in all processes for at least that long, up to 24 hours, as after a 429. It empties the bucket."""
        state, body = self._state.get(), wire.pause(limit, key, seconds, plan, quota)
        state.transport.run(state.calls.post("pause", body, repeatable=True))

    def refund(
        self, limit: str, key: Key, cost: int = 1, *, plan: str = "", quota: Quota | None = None,
        taken: Decision | None = None,
    ) -> Decision:
        """Return tokens. With the take's decision as `taken`, only what it has paid returns, and to no later window."""
        body = _calls.refund(wire.take(limit, key, cost, plan, quota), taken)
        return body if isinstance(body, Decision) else self._state.get().call(REFUND, body)

    def charge(self, limit: str, key: Key, cost: int = 1, *, plan: str = "", quota: Quota | None = None) -> Decision:
        """Charge for work that is done, even if that puts the key into debt."""
        return self._state.get().call(CHARGE, wire.take(limit, key, cost, plan, quota))

    def peek(self, limit: str, key: Key, *, plan: str = "", quota: Quota | None = None) -> State:
        """Read a key without charging it."""
        return self._state.get().call(PEEK, wire.subject(limit, key, plan, quota))

    def close(self) -> None:
        """Stop the middleware's probes and close the idle connections. A later call opens new ones."""
        state = self._state.get()
        state.probes.stop()
        state.transport.close_idle()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def _take_or_probe(self, take: bytes) -> Decision:
        """The middleware's take, which fails at once in an outage."""
        state, outage = self._state.get(), self._cluster.outage
        if not outage or not outage.is_recent():
            return state.batcher.take(take)
        if outage.claim_probe():
            state.transport.close_idle()  # they may be dead, which the probe's own connection would not show
            if not state.probes.start(take):
                return state.batcher.take(take)
        raise outage.error()
