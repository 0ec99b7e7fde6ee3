"""The middleware's own responses, in the words of the embedded middleware."""

import json
import math
from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import NamedTuple

from ._types import Decision

PAGE = (
    '<!doctype html><html lang="en"><meta name="viewport" content="width=device-width">'
    "<title>Too many requests</title><h1>Too many requests</h1><p>{}</p></html>\n"
)


class Verdict(NamedTuple):
    headers: Mapping[str, str]  # by lower-case name
    status: int = 0  # 0 lets the application respond
    body: bytes = b""
    delay: float = 0.0  # seconds to wait before the application runs
    # Browsers never read the body of a preflight's response. Without it, a forged one gets no content for free.
    drop_body: bool = False
    settle: Callable[[bool], None] = lambda free: None  # must be told whether such a response was free, and only once


def problem(status: int, slug: str, detail: str, headers: Mapping[str, str], **extra: object) -> Verdict:
    body = {"type": f"urn:jatah:problem:{slug}", "title": HTTPStatus(status).phrase, "status": status, "detail": detail}
    text = json.dumps({**body, **extra}, separators=(",", ":")) + "\n"
    return Verdict({**headers, "content-type": "application/problem+json"}, status, text.encode())


def bad_key() -> Verdict:
    return problem(400, "bad-request", "Rejected, because the rate limit key is missing or invalid.", {})


def misconfigured() -> Verdict:
    return problem(500, "internal", "The limiter is misconfigured.", {})


def unavailable(headers: Mapping[str, str], wait: float | None) -> Verdict:
    detail = "The service is temporarily unavailable; try again later."
    return problem(503, "unavailable", detail, headers, retry_after_ms=millis(wait))


def denial(d: Decision, limit: str, accept: str) -> Verdict:
    if d.source == "deny" or d.empty_share:
        return unavailable(d.headers, d.retry_after)
    shows_limit = any("ratelimit" in name for name in d.headers)  # a node that omits the headers hides the name too
    return too_many(d.headers, d.retry_after, d.cost, [limit] if shows_limit else None, accept, d.blocked)


def local_denial(wait: float, cost: int, violated: list[str], accept: str, blocked: bool = False) -> Verdict:
    if wait == math.inf:
        return too_many({}, None, cost, violated, accept, blocked)
    return too_many({"retry-after": str(math.ceil(wait))}, wait, cost, violated, accept, blocked)


def too_many(
    headers: Mapping[str, str], wait: float | None, cost: int, violated: list[str] | None, accept: str, blocked: bool
) -> Verdict:
    extra: dict[str, object] = {}
    if blocked:
        detail = "The operator of this service has blocked these requests."
        headers = {**headers, "jatah-blocked": "true"}
        extra["blocked"] = True
    elif wait is None:
        detail = "The limit does not allow this request, and waiting will not help."
    elif wait > 1:
        detail = f"Too many requests; try again in {math.ceil(wait)} seconds."
    else:
        detail = "Too many requests; try again in 1 second."
    if "text/html" in accept:
        advice = detail if wait is None else f"Try again {retry_in(math.ceil(wait))}."
        return Verdict({**headers, "content-type": "text/html; charset=utf-8"}, 429, PAGE.format(advice).encode())
    if cost:
        extra["cost"] = cost
    if violated is not None:
        extra["violated"] = violated
    return problem(429, "rate-limited", detail, headers, **extra, retry_after_ms=millis(wait))


def millis(wait: float | None) -> int | None:
    return None if wait is None else max(1, round(wait * 1000))


def retry_in(wait: int) -> str:
    for unit, seconds in (("days", 86400), ("hours", 3600), ("minutes", 60), ("seconds", 1)):
        if wait >= 2 * seconds:
            return f"in {math.ceil(wait / seconds)} {unit}"
    return "in 1 second"
