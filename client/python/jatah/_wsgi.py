import time
from collections.abc import Callable, Iterable
from http import HTTPStatus
from inspect import iscoroutine, iscoroutinefunction
from typing import Any, cast

from ._headers import Headers, merge
from ._middleware import Fallback, Flow, Limiter, Option, Request
from ._preflights import MAX_BODY, is_free
from ._responses import Verdict
from ._sync import Client
from ._types import Key, Quota

Environ = dict[str, Any]

NOT_ASYNC = "WSGIMiddleware cannot await: use ordinary functions and a jatah.Client"


class WSGIMiddleware:
    """Takes from `limit` for each request to a WSGI application, such as Django or Flask.

    The options are those of ASGIMiddleware, but functions receive the environ and cannot be async.
    """

    def __init__(
        self, app: Callable[..., Iterable[bytes]], client: Client, limit: str, *,
        key: Option[Key | None] = None, plan: Option[str | None] = None, cost: Option[int | None] = None,
        quota: Option[Quota | None] = None, skip: Option[bool] = False, fallback: Fallback = "local",
        on_error: Callable[[Exception], object] | None = None, address: Option[str | None] = None,
        plain_key: bool = False,
    ) -> None:
        if any(map(iscoroutinefunction, (client.take, key, plan, cost, quota, skip, on_error, address))):
            raise TypeError(NOT_ASYNC)
        self.app = app
        options = {
            "key": key, "plan": plan, "cost": cost, "quota": quota, "skip": skip, "address": address,
            "plain_key": plain_key,
        }
        self._limiter = Limiter(client._take_or_probe, sleep, limit, options, fallback, on_error)

    def __call__(self, environ: Environ, start_response: Callable[..., Any]) -> Iterable[bytes]:
        verdict = run(self._limiter.decide(read(environ)))
        if verdict.status:
            start_response(f"{verdict.status} {HTTPStatus(verdict.status).phrase}", [*verdict.headers.items()])
            return [verdict.body]
        if verdict.drop_body:
            return self._without_body(environ, start_response, verdict)
        if verdict.delay:
            time.sleep(verdict.delay)

        def start(status: str, headers: Headers, exc_info: Any = None) -> Any:
            return start_response(status, merge(verdict.headers, headers), exc_info)

        return self.app(environ, start)

    def _without_body(self, environ: Environ, start_response: Callable[..., Any], verdict: Verdict) -> Iterable[bytes]:
        code, size, free = 0, 0, False
        sent: Headers = []

        def start(status: str, headers: Headers, exc_info: Any = None) -> Callable[[bytes], None]:
            nonlocal code, sent
            code, sent = int(status[:3]), headers
            start_response(status, [header for header in headers if header[0].lower() != "content-length"], exc_info)
            return count

        def count(data: bytes) -> None:
            nonlocal size
            size += len(data)

        try:
            body = self.app(environ, start)
            try:
                for chunk in filter(None, body):  # a generator may start its response as late as its first chunk
                    count(chunk)
                    if not is_free(code, sent, size) or size > MAX_BODY:
                        break
            finally:
                if hasattr(body, "close"):
                    body.close()
            free = is_free(code, sent, size)
        finally:
            verdict.settle(free)
        return [b""]  # hypercorn starts a response only at its first chunk


def sleep(seconds: float) -> None:
    time.sleep(seconds)  # looked up now, because gevent replaces it


def read(environ: Environ) -> Request:
    def header(name: str) -> str:
        variable = name.upper().replace("-", "_")
        if name == "content-type" and environ.get(variable) == "text/plain":
            return ""  # what wsgiref, and so Django's development server, reports if there is none
        return str(environ.get("HTTP_" + variable) or environ.get(variable) or "")

    # Without SCRIPT_NAME, which a caller may have chosen: gunicorn 20 takes it from a request header.
    path = environ.get("PATH_INFO", "").encode("latin-1", "replace")
    return Request(
        environ, environ["REQUEST_METHOD"], path, environ.get("QUERY_STRING", ""),
        environ.get("REMOTE_ADDR"), header,
    )


def run(flow: Flow[Verdict]) -> Verdict:
    try:
        value = next(flow)
        while True:
            if iscoroutine(value):
                value.close()
                value = flow.throw(TypeError(NOT_ASYNC))
            else:
                value = flow.send(value)
    except StopIteration as stop:
        return cast(Verdict, stop.value)
