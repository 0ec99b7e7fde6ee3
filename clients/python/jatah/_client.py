import asyncio
import logging
import os
import socket
import ssl
import threading
import time
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Generic, TypeVar, cast

import httpx

from ._core import Core, Reply, Steps, T
from ._types import Decision, Error, Key, Result, State, Take

C = TypeVar("C", "Client", "AsyncClient")

log = logging.getLogger("jatah")

# Further requests wait at a semaphore, because the queue of httpx takes quadratic time.
MAX_IN_FLIGHT = 64
# Nodes close idle connections after 2 minutes and proxies after one. A take that races with that cannot be retried.
LIMITS = httpx.Limits(max_connections=None, max_keepalive_connections=MAX_IN_FLIGHT, keepalive_expiry=30)


class BaseReservation(Generic[C]):
    """Tokens held for work in progress. It is false, and holds nothing, if its `decision` is a denial."""

    def __init__(self, client: C, id: str, decision: Decision) -> None:
        self.id = id
        self.decision = decision
        self._client: C = client
        self._open = decision.allowed

    def __bool__(self) -> bool:
        return self.decision.allowed

    def _commit(self, cost: int) -> Steps[Decision]:
        self._open = False  # the work is done, so not even a failed commit may be followed by a cancel
        return self._client._core.settle("commit", reservation=self.id, cost=cost)

    def _end(self) -> Steps[None]:
        if self._open:
            try:
                yield from self._client._core.settle("cancel", reservation=self.id)
            except Error as error:  # raising it would hide the exception that ended the scope
                log.warning("a reservation is held until it expires: %s", error)


class Reservation(BaseReservation["Client"]):
    def commit(self, cost: int) -> Decision:
        """Settle at the actual cost. Only the first commit counts, so it may be repeated after an error."""
        return self._client._run(self._commit(cost))


class Client:
    """A client for the nodes at `addrs`. Create one and share it; it is safe with threads and across a fork.

    An address without a scheme uses HTTPS if `tls` is set. `timeout` bounds a call with all its retries, in seconds.
    Refund, charge, commit and cancel get ten times as long. Calls raise InvalidError or UnavailableError.
    """

    def __init__(
        self, addrs: str | Iterable[str], *, token: str = "", tls: ssl.SSLContext | None = None, timeout: float = 1.0
    ) -> None:
        self._core = Core(addrs, token, tls, timeout)
        # One pool per process: a child that shared its parent's connections would read the wrong responses.
        self._pools: dict[int, tuple[httpx.HTTPTransport, threading.Semaphore]] = {}

    def take(self, limit: str, key: Key, cost: int = 1, *, plan: str = "", idempotency_key: str = "") -> Decision:
        """Decide one request. Without an idempotency key, it is retried only if it certainly was not applied."""
        return self._run(self._core.decide("take", Take(limit, key, cost, plan), idempotency_key))

    def take_all(self, takes: Iterable[Take], *, idempotency_key: str = "") -> Result:
        """Charge every key or none."""
        return self._run(self._core.take_all(takes, idempotency_key))

    def wait(
        self, limit: str, key: Key, cost: int = 1, *, plan: str = "", timeout: float | None = None
    ) -> Decision:
        """Wait until the request is allowed. Raise DeadlineError as soon as `timeout` seconds cannot suffice."""
        return self._run(self._core.wait(Take(limit, key, cost, plan), timeout))

    def refund(
        self, limit: str, key: Key, cost: int = 1, *, plan: str = "", taken: Decision | None = None
    ) -> Decision:
        """Return tokens. Pass the take's decision as `taken`, so that a late refund cannot credit a later window."""
        return self._run(self._core.refund(Take(limit, key, cost, plan), taken))

    def charge(self, limit: str, key: Key, cost: int = 1, *, plan: str = "") -> Decision:
        """Charge for work that is done, even if that puts the key into debt."""
        return self._run(self._core.decide("charge", Take(limit, key, cost, plan)))

    def peek(self, limit: str, key: Key, *, plan: str = "") -> State:
        """Read a key without charging it."""
        return self._run(self._core.peek(limit, key, plan))

    @contextmanager
    def reserve(
        self, limit: str, key: Key, cost: int = 1, *, plan: str = "", ttl: float = 300
    ) -> Iterator[Reservation]:
        """Hold an estimated cost for up to `ttl` seconds. Leaving the block without a commit cancels it."""
        reservation = Reservation(self, *self._run(self._core.reserve(Take(limit, key, cost, plan), ttl)))
        try:
            yield reservation
        finally:
            self._run(reservation._end())

    def close(self) -> None:
        """Close the pooled connections."""
        if pool := self._pools.pop(os.getpid(), None):
            pool[0].close()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def _run(self, steps: Steps[T]) -> T:
        reply: Reply = None
        while True:
            try:
                step = steps.send(reply)
            except StopIteration as stop:
                return cast(T, stop.value)
            reply = None
            if isinstance(step, httpx.Request):
                reply = self._send(step)
            else:
                time.sleep(step)

    def _send(self, request: httpx.Request) -> Reply:
        transport, slots = self._pools.get(os.getpid()) or self._pools.setdefault(
            os.getpid(), (httpx.HTTPTransport(verify=self._core.tls, limits=LIMITS), threading.Semaphore(MAX_IN_FLIGHT))
        )
        if not slots.acquire(blocking=False):
            self._core.saturated_at = time.monotonic()
            if not slots.acquire(timeout=request.extensions["timeout"]["pool"]):
                return httpx.PoolTimeout("no free connection")
        try:
            response = transport.handle_request(request)
            with suppress(KeyError, OSError):  # older httpx leaves Nagle's algorithm on, which adds 40 ms to a POST
                connection = response.extensions["network_stream"].get_extra_info("socket")
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            try:
                response.read()
            finally:
                response.close()
            return response
        except (httpx.RequestError, OSError) as error:
            return error
        finally:
            slots.release()


class AsyncReservation(BaseReservation["AsyncClient"]):
    async def commit(self, cost: int) -> Decision:
        """Settle at the actual cost. Only the first commit counts, so it may be repeated after an error."""
        return await asyncio.shield(self._client._run(self._commit(cost)))


class AsyncClient:
    """Like Client, for asyncio. A refund, charge, commit or cancel continues if its task is cancelled."""

    def __init__(
        self, addrs: str | Iterable[str], *, token: str = "", tls: ssl.SSLContext | None = None, timeout: float = 1.0
    ) -> None:
        self._core = Core(addrs, token, tls, timeout)
        # Connections belong to the event loop that opened them.
        self._pools: dict[asyncio.AbstractEventLoop, tuple[httpx.AsyncHTTPTransport, asyncio.Semaphore]] = {}

    async def take(self, limit: str, key: Key, cost: int = 1, *, plan: str = "", idempotency_key: str = "") -> Decision:
        """Decide one request. Without an idempotency key, it is retried only if it certainly was not applied."""
        return await self._run(self._core.decide("take", Take(limit, key, cost, plan), idempotency_key))

    async def take_all(self, takes: Iterable[Take], *, idempotency_key: str = "") -> Result:
        """Charge every key or none."""
        return await self._run(self._core.take_all(takes, idempotency_key))

    async def wait(
        self, limit: str, key: Key, cost: int = 1, *, plan: str = "", timeout: float | None = None
    ) -> Decision:
        """Wait until the request is allowed. Raise DeadlineError as soon as `timeout` seconds cannot suffice."""
        return await self._run(self._core.wait(Take(limit, key, cost, plan), timeout))

    async def refund(
        self, limit: str, key: Key, cost: int = 1, *, plan: str = "", taken: Decision | None = None
    ) -> Decision:
        """Return tokens. Pass the take's decision as `taken`, so that a late refund cannot credit a later window."""
        return await asyncio.shield(self._run(self._core.refund(Take(limit, key, cost, plan), taken)))

    async def charge(self, limit: str, key: Key, cost: int = 1, *, plan: str = "") -> Decision:
        """Charge for work that is done, even if that puts the key into debt."""
        return await asyncio.shield(self._run(self._core.decide("charge", Take(limit, key, cost, plan))))

    async def peek(self, limit: str, key: Key, *, plan: str = "") -> State:
        """Read a key without charging it."""
        return await self._run(self._core.peek(limit, key, plan))

    @asynccontextmanager
    async def reserve(
        self, limit: str, key: Key, cost: int = 1, *, plan: str = "", ttl: float = 300
    ) -> AsyncIterator[AsyncReservation]:
        """Hold an estimated cost for up to `ttl` seconds. Leaving the block without a commit cancels it."""
        reservation = AsyncReservation(self, *await self._run(self._core.reserve(Take(limit, key, cost, plan), ttl)))
        try:
            yield reservation
        finally:
            await asyncio.shield(self._run(reservation._end()))

    async def aclose(self) -> None:
        """Close the pooled connections."""
        if pool := self._pools.pop(asyncio.get_running_loop(), None):
            await pool[0].aclose()

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.aclose()

    async def _run(self, steps: Steps[T]) -> T:
        reply: Reply = None
        while True:
            try:
                step = steps.send(reply)
            except StopIteration as stop:
                return cast(T, stop.value)
            reply = None
            if isinstance(step, httpx.Request):
                reply = await self._send(step)
            else:
                await asyncio.sleep(step)

    async def _send(self, request: httpx.Request) -> Reply:
        loop = asyncio.get_running_loop()
        if loop not in self._pools:
            for other in list(self._pools):
                if other.is_closed():
                    self._pools.pop(other, None)
            transport = httpx.AsyncHTTPTransport(verify=self._core.tls, limits=LIMITS)
            self._pools[loop] = transport, asyncio.Semaphore(MAX_IN_FLIGHT)
        transport, slots = self._pools[loop]
        if slots.locked():
            self._core.saturated_at = time.monotonic()
        try:
            await asyncio.wait_for(slots.acquire(), request.extensions["timeout"]["pool"] if slots.locked() else None)
        except asyncio.TimeoutError:
            return httpx.PoolTimeout("no free connection")
        try:
            response = await transport.handle_async_request(request)
            try:
                await response.aread()
            finally:
                await response.aclose()
            return response
        except (httpx.RequestError, OSError) as error:
            return error
        finally:
            slots.release()
