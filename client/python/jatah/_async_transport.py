"""Performs steps with aiohttp."""

import asyncio
import contextvars
import os
import socket
import threading
from collections.abc import AsyncGenerator
from contextlib import suppress
from time import monotonic
from typing import Any, cast

import aiohttp
from aiohttp.abc import AbstractResolver
from aiohttp.connector import Connection
from yarl import URL

from ._async_stream import Stream
from ._cluster import BATCH_PATH, IDLE, MAX_UNBATCHED, Call, Cluster, Failure, Lookup, Node, Request, Response, Steps
from ._connection import hang_up
from ._event_loop import Deadline, Scheduler
from ._failures import failed_lookup, out_of_descriptors, rejects_tls
from ._lookup import addresses, remember
from ._streams import OFFER, Streams


class Attempt(Deadline):
    """The deadline of a request, which is short until it has a connection. Until then it certainly was not sent."""

    def __init__(self, scheduler: Scheduler, call: Call, connect_end: float, end: float) -> None:
        super().__init__(scheduler, min(connect_end, end))
        self.sent = False
        self._call, self._response_end = call, end
        self._connection: Connection | None = None

    def connected(self, connection: Connection) -> None:
        self.sent, self._connection = True, connection
        self.end = self._response_end

    def _check(self, now: float) -> None:
        if (wait := self._call.wait) and wait.given_up() and (connection := self._connection):
            self._connection = None
            if connection.transport is not None and connection.protocol is not None:
                connection.protocol.force_close()  # after the response, instead of returning to the pool
                hang_up(connection.transport.get_extra_info("socket"))
            self.end = min(self.end, now + self._scheduler.timeout)
        super()._check(now)


current_attempt: contextvars.ContextVar[Attempt] = contextvars.ContextVar("jatah_attempt")


class Connector(aiohttp.TCPConnector):
    async def connect(self, *args: Any, **kwargs: Any) -> Any:
        connection = await super().connect(*args, **kwargs)
        current_attempt.get().connected(connection)
        return connection


class FixedResolver(AbstractResolver):
    """Leads to the address that the Cluster has chosen, while TLS and the Host header keep the name."""

    def __init__(self, ip: str) -> None:
        self._ip = ip

    async def resolve(self, host: str, port: int = 0, family: int = socket.AF_UNSPEC) -> list[Any]:
        family = socket.AF_INET6 if ":" in self._ip else socket.AF_INET
        return [{"hostname": host, "host": self._ip, "port": port, "family": family, "proto": 0, "flags": 0}]

    async def close(self) -> None:
        """There is nothing to release."""


class Pool:
    """The connections to one IP address of a node."""

    def __init__(self, cluster: Cluster, node: Node, ip: str) -> None:
        tls: Any = cluster.tls() if node.secure else True  # the type of this argument differs between versions
        self.session = aiohttp.ClientSession(
            connector=Connector(resolver=FixedResolver(ip), ssl=tls, limit=0, keepalive_timeout=IDLE),
            timeout=aiohttp.ClientTimeout(),  # none, because aiohttp would count the time of a blocked event loop
            cookie_jar=aiohttp.DummyCookieJar(),
            trust_env=False,
        )
        # Tracing libraries hook into every session. Our tasks have no parent span, so each call would begin a trace.
        self.session.trace_configs.clear()
        self.batch_url = URL(node.url + BATCH_PATH)  # parsed once, because nearly all requests go there
        self.requests = 0  # in flight
        self.used_at = monotonic()
        self.streams: Streams[Stream] = Streams()

    async def close(self) -> None:
        self.streams.close()
        await self.session.close()


def start_lookup(loop: asyncio.AbstractEventLoop, node: Node) -> asyncio.Future[list[str] | Failure]:
    """Resolve in a daemon thread.

    An executor would keep the process from exiting while a lookup hangs. The application may also fill that of the
    loop, and a lookup that waited there would look like an outage.
    """
    future: asyncio.Future[list[str] | Failure] = loop.create_future()

    def run() -> None:
        try:
            found = remember(node)
        except Exception as error:  # or all later calls would wait for this lookup
            found = failed_lookup(node, error)
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(future.set_result, found)

    threading.Thread(target=run, name="jatah-lookup", daemon=True).start()
    return future


class Transport:
    """The connections of one event loop. Call `run` only in a task of the Scheduler."""

    def __init__(self, cluster: Cluster, scheduler: Scheduler) -> None:
        self._cluster = cluster
        self._scheduler = scheduler
        self._slots = asyncio.Semaphore(MAX_UNBATCHED)
        self._pools: dict[tuple[Node, str], Pool] = {}
        # Calls share the lookup of a name, so one that hangs occupies only one thread.
        self._lookups: dict[Node, asyncio.Future[list[str] | Failure]] = {}
        self._closer: AsyncGenerator[None] | None = None

    async def run[T](self, steps: Steps[T]) -> T:
        result: Any = None
        while True:
            try:
                step = steps.send(result)
            except StopIteration as stop:
                return cast(T, stop.value)
            if isinstance(step, Request):
                result = await self._send(step)
            elif isinstance(step, Lookup):
                result = await self._resolve(step)
            else:
                await asyncio.sleep(step)

    async def close_idle(self, seconds: float = 0.0) -> None:
        """Close the pools that have been idle for at least that long."""
        before = monotonic() - seconds
        idle = [address for address, pool in self._pools.items() if pool.requests == 0 and pool.used_at <= before]
        for pool in [self._pools.pop(address) for address in idle]:
            await pool.close()

    async def _close_with_loop(self) -> AsyncGenerator[None]:
        """asyncio.run closes all generators at its end, and asyncio has no other hook for that moment."""
        try:
            yield
        finally:
            await self.close_idle()

    async def _resolve(self, lookup: Lookup) -> list[str] | Failure:
        node = lookup.node
        with suppress(OSError, UnicodeError):  # an IP address needs no thread
            return addresses(node, socket.AI_NUMERICHOST)
        if node not in self._lookups or self._lookups[node].done():
            self._lookups[node] = start_lookup(self._scheduler.loop, node)
        try:
            with Deadline(self._scheduler, self._scheduler.clock.now() + lookup.seconds):
                return await asyncio.shield(self._lookups[node])
        except TimeoutError as error:
            return failed_lookup(node, error)

    async def _send(self, request: Request) -> Response | Failure:
        end = self._scheduler.clock.now() + request.seconds
        if request.call.batch:
            return await self._send_on_stream(request, end) or await self._exchange(request, end)
        if request.call.wait:
            return await self._exchange(request, end)
        try:  # the node keeps half of the time, or a busy client would take it for stalled
            with Deadline(self._scheduler, end - request.seconds / 2):
                await self._slots.acquire()
        except TimeoutError:
            return Failure("all connections are busy", sent=False, busy=True)
        try:
            return await self._exchange(request, end)
        finally:
            self._slots.release()

    async def _exchange(self, request: Request, end: float) -> Response | Failure:
        call, address = request.call, (request.node, request.ip)
        pool = self._pools.get(address) or await self._open(address)
        url = pool.batch_url if call.batch else URL(request.node.url + call.path)
        attempt = Attempt(self._scheduler, call, self._scheduler.clock.now() + request.connect_seconds, end)
        current_attempt.set(attempt)
        pool.requests += 1
        try:
            with attempt:
                async with pool.session.request(
                    call.method, url, data=call.body, headers=self._cluster.headers, allow_redirects=False
                ) as raw:
                    response = Response(raw.status, raw.headers, await raw.read(), self._cluster.leaves(raw.headers))
            if response.leave and self._pools.get(address) is pool:
                del self._pools[address]
            elif OFFER in response.headers and pool.streams.accept_offer():
                self._scheduler.spawn(self._open_stream(pool.streams, *address))
            return response
        except (aiohttp.ClientError, OSError) as error:
            detail = f"{type(error).__name__}: {error}".removesuffix(": ")
            detail = detail.partition("?")[0]  # aiohttp may end with the URL, whose query has the key of a peek
            if isinstance(error, aiohttp.ClientConnectorError) and not isinstance(error, aiohttp.ClientSSLError):
                detail += f" ({os.strerror(error.errno)})" if error.errno else ""  # asyncio says only "call failed"
            mismatch = isinstance(error, aiohttp.ClientResponseError) or rejects_tls(error.__cause__)
            busy = not attempt.sent and out_of_descriptors(error)
            return Failure(detail, attempt.sent, busy, mismatch, timed_out=isinstance(error, TimeoutError))
        finally:
            pool.requests -= 1
            pool.used_at = monotonic()
            if pool.requests == 0 and self._pools.get(address) is not pool:
                await pool.close()

    async def _send_on_stream(self, request: Request, end: float) -> Response | Failure | None:
        """Return None if the batch must go by POST."""
        pool = self._pools.get((request.node, request.ip))
        if not pool or not (stream := pool.streams.get()):
            return None
        pool.used_at, answer = monotonic(), b""
        try:
            with Deadline(self._scheduler, end):
                answer = await stream.exchange(request.call.body or b"")
        except OSError as error:
            return Failure(repr(error), sent=True)
        finally:
            response = pool.streams.finish(stream, answer)
        return response

    async def _open_stream(self, streams: Streams[Stream], node: Node, ip: str) -> None:
        cluster, stream, opened = self._cluster, Stream(self._scheduler.loop), False
        try:
            with suppress(OSError), Deadline(self._scheduler, self._scheduler.clock.now() + cluster.timeout):
                await stream.open(node, ip, cluster.tls() if node.secure else None, cluster.headers)
                opened = True
        finally:
            streams.opened(stream if opened else None)

    async def _open(self, address: tuple[Node, str]) -> Pool:
        if self._closer is None:
            self._closer = self._close_with_loop()
            await anext(self._closer)
        await self.close_idle(IDLE)
        if address not in self._pools:
            self._pools[address] = Pool(self._cluster, *address)
        return self._pools[address]
