import asyncio
import os
import ssl
from collections.abc import Awaitable, Iterable
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import Any

from . import _batch, _calls, _waiting
from . import _wire as wire
from ._async_batcher import Batcher
from ._async_permit import hold
from ._cluster import Cluster, Steps
from ._event_loop import Scheduler
from ._kinds import BARE_TAKE, CHARGE, PEEK, REFUND, TAKE, Kind
from ._permits import Holder, Holders, Permit
from ._types import Decision, Key, Quota, Result, State, Take


class LoopState:
    """The part of an AsyncClient that belongs to one event loop of one process."""

    def __init__(self, cluster: Cluster) -> None:
        from ._async_transport import Transport

        self.scheduler = Scheduler(cluster.timeout)
        self.transport = Transport(cluster, self.scheduler)
        self.calls = _calls.Calls(cluster, self.scheduler.clock)
        self.batcher = Batcher(cluster, self.scheduler, TAKE, self.transport.run)
        self.bare_batcher = Batcher(cluster, self.scheduler, BARE_TAKE, self.transport.run)
        kinds: list[Kind[Any]] = [REFUND, CHARGE, PEEK]
        self._batchers = {kind: Batcher(cluster, self.scheduler, kind, self.transport.run) for kind in kinds}
        self.probes: set[asyncio.Task[None]] = set()
        self.waiting = _waiting.WaitQueues()
        self.holders = Holders()

    def start[T](self, steps: Steps[T]) -> asyncio.Task[T]:
        return self.scheduler.spawn(self._run(steps))

    async def post(self, op: str, body: wire.JSON) -> _calls.Answer:
        return await asyncio.shield(self.start(self.calls.post(op, body)))

    def call[R](self, kind: Kind[R], body: wire.JSON) -> Awaitable[R]:
        """Make a refund, a charge or a peek, in a batch if the nodes have offered that."""
        batcher: Batcher[R] = self._batchers[kind]
        if self.calls.cluster.batched.get(kind.op) and not batcher.is_full():
            return batcher.take(wire.dump(body))
        return asyncio.shield(self.start(self.calls.alone(kind, body)))

    async def _run[T](self, steps: Steps[T]) -> T:
        await asyncio.sleep(0)  # a loop that was blocked first notices the connections that were closed meanwhile
        return await self.transport.run(steps)


class AsyncClient:
    """Like Client, for asyncio. It needs aiohttp, which the extra `jatah[async]` installs.

    One client may serve several event loops and forked processes; each gets its own connections. A call that has been
    sent continues if its caller is cancelled. Time during which the event loop is blocked does not count as a timeout.
    """

    def __init__(
        self, addrs: str | Iterable[str], *, token: str = "", tls: ssl.SSLContext | None = None, timeout: float = 1.0
    ) -> None:
        try:
            from . import _async_transport  # now, so that the first request neither waits for it nor fails
        except ModuleNotFoundError as error:
            raise ImportError("AsyncClient needs aiohttp: install jatah with the extra [async]") from error
        self._cluster = Cluster(addrs, token, tls, timeout)
        # A child keeps its parent's entries, because closing their sockets would remove them from the parent's epoll.
        self._states: dict[tuple[int, asyncio.AbstractEventLoop], LoopState] = {}

    async def take(
        self, limit: str, key: Key, cost: int = 1, *, plan: str = "", quota: Quota | None = None
    ) -> Decision:
        """Decide one request.

        Concurrent takes share a request, which is retried only if it certainly was not applied.
        """
        body = wire.take(limit, key, cost, plan, quota)
        return await self._state().batcher.take(wire.dump(body))

    async def take_all(self, takes: Iterable[Take]) -> Result:
        """Charge every key or none."""
        return wire.result(*await self._state().post("take-all", _calls.several(takes)))

    async def wait(
        self, limit: str, key: Key, cost: int = 1, *, plan: str = "", quota: Quota | None = None,
        timeout: float | None = None,
    ) -> Decision:
        """Wait until the request is allowed. The callers of one key pass in the order of their arrival.

        Raise DeadlineError as soon as it is known that `timeout` seconds cannot suffice. If the caller is cancelled,
        the next one inherits its tokens.
        """
        state, turn, end = self._state(), asyncio.Event(), _waiting.deadline(timeout)
        waiter = _waiting.Waiter(turn, wire.integer(cost, "cost"), end)
        with state.waiting.join(wire.subject(limit, key, plan, quota), waiter) as queue:
            try:
                if not turn.is_set():
                    await asyncio.wait_for(turn.wait(), _waiting.seconds_until(end))
            except TimeoutError:
                raise _waiting.too_late() from None
            if queue.request and not queue.request.done():
                await asyncio.wait([queue.request], timeout=_waiting.seconds_until(end))
                if not queue.request.done():
                    raise _waiting.too_late()
            while not queue.covers(cost):
                queue.request = state.start(queue.book(state.calls, cost, end))
                await asyncio.sleep(await asyncio.shield(queue.request))
            await asyncio.sleep(queue.delay(end))
            return queue.spend(cost)

    def permit(
        self, limit: str, key: Key, *, wait: bool = False, timeout: float | None = None, plan: str = "",
        max: int | None = None,
    ) -> AbstractAsyncContextManager[Permit[asyncio.Event]]:
        """Hold a permit of a concurrency limit during an `async with` block, which never runs without one.

        If none is free, raise DeniedError. With `wait`, wait in turn instead, also while the nodes fail, and raise
        DeadlineError after `timeout` seconds. `max` replaces the number of permits of the limit or plan.

        The event loop renews the permit. If that fails, it sets the event `lost` before the slot can go to another
        holder. A cancellation releases the permit, also one that is still on its way.
        """
        state = self._state()
        create = partial(Holder, state.holders, state.calls, wire.acquire(limit, key, plan, max), wait, timeout)
        return hold(create, state.start)

    async def pause(self, limit: str, key: Key, seconds: float, *, plan: str = "", quota: Quota | None = None) -> None:
        """Deny a key in all processes for at least that long, up to 24 hours, as after a 429. It empties the bucket."""
        state, body = self._state(), wire.pause(limit, key, seconds, plan, quota)
        await asyncio.shield(state.start(state.calls.post("pause", body, repeatable=True)))

    async def refund(
        self, limit: str, key: Key, cost: int = 1, *, plan: str = "", quota: Quota | None = None,
        taken: Decision | None = None,
    ) -> Decision:
        """Return tokens. With the take's decision as `taken`, only what it has paid returns, and to no later window."""
        body = _calls.refund(wire.take(limit, key, cost, plan, quota), taken)
        return body if isinstance(body, Decision) else await self._state().call(REFUND, body)

    async def charge(
        self, limit: str, key: Key, cost: int = 1, *, plan: str = "", quota: Quota | None = None
    ) -> Decision:
        """Charge for work that is done, even if that puts the key into debt."""
        return await self._state().call(CHARGE, wire.take(limit, key, cost, plan, quota))

    async def peek(self, limit: str, key: Key, *, plan: str = "", quota: Quota | None = None) -> State:
        """Read a key without charging it."""
        return await self._state().call(PEEK, wire.subject(limit, key, plan, quota))

    async def aclose(self) -> None:
        """Finish the calls of this event loop, such as charges after a hang-up, and close its connections."""
        state = self._state()
        for probe in state.probes:
            probe.cancel()
        await state.scheduler.drain()
        await state.transport.close_idle()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.aclose()

    def _state(self) -> LoopState:
        owner = os.getpid(), asyncio.get_running_loop()
        if owner not in self._states:
            for pid, loop in list(self._states):
                if loop.is_closed():
                    self._states.pop((pid, loop), None)
            self._states[owner] = LoopState(self._cluster)
        return self._states[owner]

    def _take_or_probe(self, take: bytes) -> Awaitable[Decision]:
        """The middleware's take, which fails at once in an outage."""
        state, outage = self._state(), self._cluster.outage
        if not outage or not outage.is_recent():
            return state.batcher.take(take)
        if outage.claim_probe():
            probe = state.start(_batch.probe(self._cluster, state.scheduler.clock, take))
            state.probes.add(probe)
            probe.add_done_callback(state.probes.discard)
        raise outage.error()
