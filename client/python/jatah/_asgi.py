from collections.abc import Awaitable, Callable, MutableMapping
from inspect import isawaitable
from typing import Any, cast
lazy import asyncio  # it imports ssl

from ._address import UNKNOWN, address_key
from ._headers import Headers, merge
from ._middleware import Fallback, Flow, Limiter, Option, Request
from ._preflights import MAX_BODY, is_free
from ._responses import Verdict
from ._sync import Client
from ._types import Key, Quota
lazy from ._async import AsyncClient

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]


class ASGIMiddleware:
    """Takes from `limit` for each request to an ASGI application, such as FastAPI.

    `key`, `plan`, `cost`, `quota` and `skip` are values, or functions of the scope, which may be async. The default key
    is the `address_key` of the client, or of what the function `address` returns. Forged CORS preflights count by that
    address too. Without a cost, the node prices the path by the limit's `costs`. A skipped request needs no node.

    Keys are visible to monitoring, so use an account's ID. A key that is the request's Authorization or X-Api-Key is an
    error, unless it is `hashed` or `plain_key` is set. Above 1024 bytes, a key of one part is hashed, and a key of
    several parts is invalid.

    `fallback` applies to a request that no node decides. With "local", each process enforces the limit that it last
    learned from the nodes. If it has learned none and no node answers, each key gets 100 requests and then 10 a second.
    "deny" responds with 503, so use it for logins.

    A missing or invalid key gets 400, and any other error 500. Every error goes to `on_error`, which logs a sample by
    default. A denied WebSocket handshake gets the same response, or 403 if the server cannot send that.
    """

    def __init__(
        self, app: Callable[..., Awaitable[None]], client: AsyncClient, limit: str, *,
        key: Option[Key | None] = None, plan: Option[str | None] = None, cost: Option[int | None] = None,
        quota: Option[Quota | None] = None, skip: Option[bool] = False, fallback: Fallback = "local",
        on_error: Callable[[Exception], object] | None = None, address: Option[str | None] = None,
        plain_key: bool = False,
    ) -> None:
        if isinstance(client, Client):
            raise TypeError("ASGIMiddleware needs a jatah.AsyncClient, because a Client would block the event loop")
        self.app = app
        options = {
            "key": key, "plan": plan, "cost": cost, "quota": quota, "skip": skip, "address": address,
            "plain_key": plain_key,
        }
        self._limiter = Limiter(client._take_or_probe, asyncio.sleep, limit, options, fallback, on_error)

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        if scope["type"] not in ("http", "websocket"):
            return await self.app(scope, receive, send)
        verdict = await run(self._limiter.decide(read(scope)))
        if verdict.delay:
            await asyncio.sleep(verdict.delay)
        if verdict.drop_body:
            return await self._without_body(scope, receive, send, verdict)
        if not verdict.status:
            return await self.app(scope, receive, amending(send, verdict) if verdict.headers else send)
        kind = "websocket.http.response" if scope["type"] == "websocket" else "http.response"
        if scope["type"] == "websocket" and kind not in (scope.get("extensions") or ()):
            return await send({"type": "websocket.close"})
        headers = [(name.encode(), value.encode()) for name, value in verdict.headers.items()]
        await send({"type": f"{kind}.start", "status": verdict.status, "headers": headers})
        await send({"type": f"{kind}.body", "body": verdict.body})

    async def _without_body(self, scope: Message, receive: Receive, send: Send, verdict: Verdict) -> None:
        status, size, free = 0, 0, False
        headers: Headers = []

        async def dropping(message: Message) -> None:
            nonlocal status, headers, size
            if message["type"] == "http.response.start":
                status, headers = message["status"], decoded(message)
                kept = [header for header in headers if header[0].lower() != "content-length"]
                message = {**message, "headers": encoded(kept)}
            elif message["type"] != "http.response.trailers":  # also the extensions that send files
                size += len(message.get("body", b"")) if message["type"] == "http.response.body" else MAX_BODY + 1
                message = {"type": "http.response.body", "more_body": message.get("more_body", False)}
            await send(message)

        try:
            await self.app(scope, receive, dropping)
            free = is_free(status, headers, size)
        finally:
            verdict.settle(free)


def read(scope: Message) -> Request:
    headers: dict[bytes, bytes] = {name: value for name, value in scope["headers"] if value}
    client, server = scope.get("client"), scope.get("server")
    return Request(
        scope, scope.get("method", "GET"), path_of(scope), scope.get("query_string", b"").decode("latin-1"),
        client[0] if client else None, lambda name: headers.get(name.encode(), b"").decode("latin-1"),
        # uvicorn finds no client on a connection that was reset. On a unix socket, the server has no IP address either.
        lost_address=bool(not client and server and address_key(server[0]) != UNKNOWN),
    )


def path_of(scope: Message) -> bytes:
    """Return the path that the application routes. Under the root path /api, FastAPI takes /api/export for /export."""
    path: str = scope["path"]
    root = scope.get("root_path", "")
    if f"{path}/".startswith(f"{root}/"):
        path = path.removeprefix(root)
    return path.encode(errors="replace")


async def run(flow: Flow[Verdict]) -> Verdict:
    try:
        value = next(flow)
        while True:
            try:
                if isawaitable(value):
                    value = await value
            except Exception as error:
                value = flow.throw(error)
            else:
                value = flow.send(value)
    except StopIteration as stop:
        return cast(Verdict, stop.value)
    finally:
        flow.close()  # after a cancellation, it may hold the turn of a preflight


def amending(send: Send, verdict: Verdict) -> Send:
    """Return a `send` that applies the verdict to the application's response."""

    async def amended(message: Message) -> None:
        if message["type"] == "http.response.start":
            message = {**message, "headers": encoded(merge(verdict.headers, decoded(message)))}
        await send(message)

    return amended


def decoded(message: Message) -> Headers:
    return [(name.decode("latin-1"), value.decode("latin-1")) for name, value in message.get("headers", ())]


def encoded(headers: Headers) -> list[tuple[bytes, bytes]]:
    return [(name.encode("latin-1"), value.encode("latin-1")) for name, value in headers]
