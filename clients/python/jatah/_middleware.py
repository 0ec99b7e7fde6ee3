import json
import math
from collections.abc import Awaitable, Callable, Iterable, MutableMapping
from http import HTTPStatus
from time import monotonic
from typing import Any, Generic, NamedTuple, TypeVar

from ._client import AsyncClient, C, Client, log
from ._core import Steps
from ._types import Decision, InvalidError, Key, Take, UnavailableError

Message = MutableMapping[str, Any]
R = TypeVar("R")

LOG_INTERVAL = 10.0  # seconds
PAGE = (
    '<!doctype html><html lang="en"><meta name="viewport" content="width=device-width">'
    "<title>Too many requests</title><h1>Too many requests</h1><p>Try again {}.</p></html>\n"
)
EXPOSED = (
    "Retry-After, RateLimit, RateLimit-Policy, X-RateLimit-Limit, X-RateLimit-Remaining, X-RateLimit-Reset, "
    "RateLimit-Limit, RateLimit-Remaining, RateLimit-Reset"
)


class Verdict(NamedTuple):
    headers: dict[str, str]
    status: int = 0  # 0 lets the application respond
    body: bytes = b""


def problem(status: int, slug: str, detail: str, headers: dict[str, str], **extra: object) -> Verdict:
    body = {"type": f"urn:jatah:problem:{slug}", "title": HTTPStatus(status).phrase, "status": status, "detail": detail}
    text = json.dumps({**body, **extra}, separators=(",", ":")) + "\n"
    return Verdict({**headers, "content-type": "application/problem+json"}, status, text.encode())


def unavailable(headers: dict[str, str], wait: int | None) -> Verdict:
    return problem(503, "unavailable", "The request could not be decided; try again.", headers, retry_after_ms=wait)


def denial(d: Decision, limit: str, accept: str) -> Verdict:
    headers = dict(d.headers)
    wait = None if d.retry_after is None else max(1, round(d.retry_after * 1000))
    if d.source == "deny":
        return unavailable(headers, wait)
    extra = {}
    detail = "Too many requests; retry after retry_after_ms milliseconds."
    if d.blocked:
        detail = "The operator of this service has blocked these requests."
        headers["jatah-blocked"] = "true"
        extra["blocked"] = True
    elif wait is None:
        detail = "The limit does not allow this request, and waiting will not help."
    if "text/html" in accept:
        when = retry_in(headers.get("retry-after"))
        return Verdict({**headers, "content-type": "text/html; charset=utf-8"}, 429, PAGE.format(when).encode())
    return problem(429, "rate-limited", detail, headers, **extra, violated=[limit], retry_after_ms=wait)


def retry_in(header: str | None) -> str:
    if not header:
        return "later"
    for unit, seconds in (("days", 86400), ("hours", 3600), ("minutes", 60), ("seconds", 1)):
        if int(header) >= 2 * seconds:
            return f"in {math.ceil(int(header) / seconds)} {unit}"
    return "in 1 second"


class Middleware(Generic[C, R]):
    def __init__(
        self, app: Callable[..., R], client: C, limit: str, key: Callable[[Message], Key | None], *,
        fail_open: bool = False, on_error: Callable[[Exception], object] | None = None,
    ) -> None:
        """Take one token of `limit` for each request to `app`.

        If no node decides, the response is 503 unless `fail_open` is set. A missing or invalid key gets 400, and any
        other error 500; these never fail open. Every error goes to `on_error`, which logs a sample by default.
        """
        self.app = app
        self._client: C = client
        self._limit = limit
        self._key = key
        self._fail_open = fail_open
        self._on_error = on_error or self._log
        self._logged: dict[type, float] = {}  # by type, so that bad keys cannot hide an outage

    def _log(self, error: Exception) -> None:
        if monotonic() - self._logged.get(type(error), -math.inf) >= LOG_INTERVAL:
            self._logged[type(error)] = monotonic()
            log.error("no decision for the limit %r: %r", self._limit, error)

    def _undecided(self, error: Exception) -> Verdict:
        self._on_error(error)
        if isinstance(error, UnavailableError):
            return Verdict({}) if self._fail_open and not error.must_deny else unavailable({"retry-after": "1"}, 1000)
        if isinstance(error, InvalidError) and error.field.startswith("key"):
            return problem(400, "bad-request", "Rejected, because the rate limit key is missing or invalid.", {})
        return problem(500, "internal", "The limiter is misconfigured.", {})

    def _decide(self, request: Message, method: str, accept: str, has_origin: bool) -> Steps[Verdict]:
        try:
            d = yield from self._client._core.decide("take", Take(self._limit, self._key(request) or ""))
        except Exception as error:
            headers, status, body = self._undecided(error)
        else:
            headers, status, body = Verdict(dict(d.headers)) if d else denial(d, self._limit, accept)
            if d and d.delay:
                yield d.delay
        if has_origin:
            headers["access-control-expose-headers"] = EXPOSED
        if status:
            headers.update({"cache-control": "no-store", "content-length": str(len(body))})
            if has_origin:  # the application's CORS handler never sees a denial
                headers["access-control-allow-origin"] = "*"
        return Verdict(headers, status, b"" if method == "HEAD" else body)


class WSGIMiddleware(Middleware[Client, Iterable[bytes]]):
    """Limits a WSGI application, such as Django or Flask. `key` receives the environ."""

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        verdict = self._client._run(
            self._decide(environ, environ["REQUEST_METHOD"], environ.get("HTTP_ACCEPT", ""), "HTTP_ORIGIN" in environ)
        )

        def start(status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Any:
            return start_response(status, [*headers, *verdict.headers.items()], exc_info)

        if not verdict.status:
            return self.app(environ, start)
        start(f"{verdict.status} {HTTPStatus(verdict.status).phrase}", [])
        return [verdict.body]


class ASGIMiddleware(Middleware[AsyncClient, Awaitable[None]]):
    """Limits an ASGI application, such as FastAPI. `key` receives the scope. A denied WebSocket handshake gets 403."""

    async def __call__(
        self, scope: Message, receive: Callable[[], Awaitable[Message]], send: Callable[[Message], Awaitable[None]]
    ) -> None:
        if scope["type"] not in ("http", "websocket"):
            return await self.app(scope, receive, send)
        head = dict(scope["headers"])
        accept = head.get(b"accept", b"").decode("latin-1")
        # Cancellation is not an Exception, so a client that hangs up ends the request and cannot make it fail open.
        verdict = await self._client._run(self._decide(scope, scope.get("method", ""), accept, b"origin" in head))
        headers = [(name.encode(), value.encode()) for name, value in verdict.headers.items()]

        async def respond(message: Message) -> None:
            if message["type"] == "http.response.start":
                message = {**message, "headers": [*message.get("headers", ()), *headers]}
            await send(message)

        if not verdict.status:
            await self.app(scope, receive, respond)
        elif scope["type"] == "websocket":
            await send({"type": "websocket.close"})
        else:
            await respond({"type": "http.response.start", "status": verdict.status})
            await respond({"type": "http.response.body", "body": verdict.body})
