"""The protocol, without I/O. A call is a generator of requests and pauses, which either client performs."""

import errno
import json
import math
import random
import ssl
import uuid
from collections.abc import Generator, Iterable, Iterator, Mapping
from time import monotonic
from typing import Any, TypeVar, Union

import httpx

from ._types import DeadlineError, Decision, InvalidError, Key, Result, State, Take, UnavailableError

T = TypeVar("T")
JSON = dict[str, Any]
Reply = Union[httpx.Response, Exception, None]  # None follows a pause
Steps = Generator[Union[httpx.Request, float], Reply, T]

MAX_KEY = 1024  # bytes
ROUNDS = 4
AVOID = 10.0  # seconds for which a failed node is the last choice
BLOCKED_PAUSE = 5.0  # a block may be lifted long before it expires
IDEMPOTENCY_WINDOW = 50.0  # nodes keep an idempotency key for a minute, so a later retry could count twice
SETTLING = ("refund", "charge", "commit", "cancel")  # these must outlast a failover, or usage would be lost


def key_parts(key: object) -> list[str]:
    """Validate a key. A node may close the connection on a huge one, which would look like an outage."""
    parts = list(key) if isinstance(key, (list, tuple)) else [key]
    try:
        size = sum(len(str.encode(part)) for part in parts)
    except (TypeError, UnicodeError):
        raise InvalidError("the key is missing or not valid text", "key") from None
    if not 0 < size <= MAX_KEY or len(parts) > MAX_KEY:
        raise InvalidError("the key is empty or too long", "key")
    return parts


def encode(take: Take) -> JSON:
    parts = key_parts(take.key)
    body: JSON = {"limit": take.limit, "key": take.key if isinstance(take.key, str) else parts, "cost": take.cost}
    if take.plan:
        body["plan"] = take.plan
    return body


def seconds(body: JSON, name: str) -> float | None:
    millis = body.get(name, 0)
    return None if millis is None else float(millis) / 1000


def decision(body: JSON, headers: Mapping[str, str]) -> Decision:
    return Decision(
        allowed=body.get("allowed") is True,
        remaining=body.get("remaining", 0),
        retry_after=seconds(body, "retry_after_ms"),
        reset_after=seconds(body, "reset_after_ms"),
        delay=seconds(body, "delay_ms") or 0.0,
        source=body.get("source", ""),
        blocked=body.get("blocked", False),
        reason=body.get("reason", ""),
        headers={k: v for k, v in headers.items() if k.startswith(("ratelimit", "x-ratelimit-", "retry-after"))},
        received=monotonic(),
    )


def backoff(rounds: int) -> float:
    return random.uniform(0.5, 1) * 0.025 * (1 << min(rounds, 5))


def parse(response: httpx.Response) -> JSON:
    try:
        body = response.json()
    except ValueError:  # from a proxy
        return {}
    return body if isinstance(body, dict) else {}


def out_of_sockets(error: BaseException | None) -> bool:
    """Report an error that visitors can cause by holding connections open. It is no outage."""
    while error and getattr(error, "errno", None) not in (errno.EMFILE, errno.ENFILE):
        error = error.__cause__ or error.__context__
    return error is not None


class Timeouts(Mapping[str, float]):
    """Timeouts that shrink toward a deadline, because httpx starts a new one for each phase of a request."""

    def __init__(self, duration: float, connect: float) -> None:
        self.end = monotonic() + duration
        # Waiting for the pool must leave the node enough time, or a flood would look like an outage.
        self.bounds = {"pool": duration / 2, "connect": connect, "write": duration, "read": duration}

    def __getitem__(self, phase: str) -> float:
        return max(0.001, min(self.bounds[phase], self.end - monotonic()))

    def __iter__(self) -> Iterator[str]:
        return iter(self.bounds)

    def __len__(self) -> int:
        return len(self.bounds)


class Core:
    """Chooses nodes and retries calls. It needs no lock: a race between threads only changes the choice of node."""

    def __init__(self, addrs: str | Iterable[str], token: str, tls: ssl.SSLContext | None, timeout: float) -> None:
        scheme = "https://" if tls else "http://"
        addrs = [addrs] if isinstance(addrs, str) else addrs
        self.nodes = [(addr if "://" in addr else scheme + addr).rstrip("/") for addr in addrs]
        urls = [httpx.URL(node) for node in self.nodes]
        if not urls or not all(url.host and url.scheme in ("http", "https") for url in urls):
            raise ValueError("addrs must be one or more HTTP addresses")
        token = token.strip()
        if not (token.isascii() and token.isprintable()):
            raise ValueError("token must be printable ASCII")
        if not 0 < timeout < math.inf:
            raise ValueError("timeout must be positive and finite")
        random.shuffle(self.nodes)
        self.avoid_until = dict.fromkeys(self.nodes, 0.0)
        self.tls = tls or ssl.create_default_context()
        self.timeout = timeout
        self.saturated_at = -math.inf  # when a request last found all connections busy
        self.silent_since = math.inf  # the start of the first call since the last answer
        self.headers = {"Content-Type": "application/json"}
        if token:
            self.headers["Authorization"] = f"Bearer {token}"

    def flooded(self, begin: float) -> bool:
        """Report whether a call that began at `begin` may have failed only because this process is overloaded.

        A flood fills the pool and starves the event loop, so that requests to healthy nodes time out. It must not get
        past the limit. Stalled nodes fill the pool too, but then no call at all gets an answer.
        """
        return self.saturated_at > begin - self.timeout and monotonic() - self.silent_since < 3 * self.timeout

    def call(
        self, op: str, body: JSON, idempotency_key: str = "", end: float = math.inf
    ) -> Steps[tuple[JSON, httpx.Headers]]:
        begin = monotonic()
        self.silent_since = min(self.silent_since, begin)
        headers = dict(self.headers)
        if op in ("refund", "charge", "reserve"):
            idempotency_key = uuid.uuid4().hex
        if idempotency_key:
            headers["Idempotency-Key"] = idempotency_key
            end = min(end, monotonic() + IDEMPOTENCY_WINDOW)
        repeatable = bool(idempotency_key) or op in ("peek", "commit", "cancel")
        end = min(end, monotonic() + self.timeout * (10 if op in SETTLING else 1))
        per_attempt = self.timeout / 2 if repeatable else self.timeout
        method, params, content = ("GET", body, None) if op == "peek" else ("POST", None, json.dumps(body))
        expected = {"remaining"} if op == "peek" else {"allowed", "results"}
        detail, uncertain, must_deny, rounds = "the deadline has passed", False, False, 0
        while True:
            reached, pause = False, backoff(rounds)
            responsive = False
            # The sort is stable, so calls stay at one node until it fails, and then prefer the oldest failure.
            for node in sorted(self.nodes, key=self.avoid_until.__getitem__):
                if responsive and self.avoid_until[node] > monotonic():
                    break
                if (left := end - monotonic()) <= 0:
                    break
                extensions = {"timeout": Timeouts(min(left, per_attempt), self.timeout / 3)}
                reply = yield httpx.Request(
                    method, f"{node}/v1/{op}", params=params, content=content, headers=headers, extensions=extensions
                )
                if isinstance(reply, httpx.PoolTimeout):
                    detail = "all connections are busy"
                    if op not in SETTLING:
                        raise UnavailableError(detail, uncertain, must_deny or self.flooded(begin))
                    reached, failed, unknown = True, False, False
                elif isinstance(reply, httpx.Response):
                    status, answer = reply.status_code, parse(reply)
                    if status in (200, 429, 503) and expected & answer.keys():
                        self.avoid_until[node] = min(self.avoid_until[node], monotonic())
                        self.silent_since = math.inf
                        return answer, reply.headers
                    detail = answer.get("detail") or f"unexpected response {status} from {node}"
                    if status < 500 and status != 429:
                        self.silent_since = math.inf
                        raise InvalidError(detail, answer.get("field", ""))
                    problem = str(answer.get("type")).removeprefix("urn:jatah:problem:")
                    reached, failed = True, status in (502, 504) or problem == "not-ready"
                    unknown = status not in (429, 503) or problem == "unavailable"
                    if answer.get("reason") == "no-owner":
                        must_deny = True
                        unknown = repeatable  # an owner keeps what it has counted, for the retry
                    if not failed and (after := reply.headers.get("Retry-After", "")).isdecimal():
                        pause = max(pause, float(after))
                else:
                    detail = f"no response from {node}: {reply!r}"
                    # Older versions of httpx do not wrap a failed asynchronous handshake.
                    unsent = (httpx.ConnectError, httpx.ConnectTimeout, ssl.SSLCertVerificationError)
                    failed, unknown = True, not isinstance(reply, unsent)
                    reached |= unknown
                    must_deny |= out_of_sockets(reply)
                if failed:
                    self.avoid_until[node] = monotonic() + AVOID
                uncertain |= unknown and op != "peek"
                if unknown and not repeatable:
                    raise UnavailableError(detail, uncertain, must_deny or self.flooded(begin))
                responsive |= not failed
            rounds += 1
            exhausted = rounds >= ROUNDS and op not in SETTLING
            if exhausted or not reached or monotonic() + pause >= end:
                raise UnavailableError(detail, uncertain, must_deny or self.flooded(begin))
            yield pause

    def decide(self, op: str, take: Take, idempotency_key: str = "") -> Steps[Decision]:
        return decision(*(yield from self.call(op, encode(take), idempotency_key)))

    def take_all(self, takes: Iterable[Take], idempotency_key: str) -> Steps[Result]:
        body, headers = yield from self.call("take-all", {"takes": [encode(t) for t in takes]}, idempotency_key)
        return Result(body["allowed"], body.get("violated", []), [decision(r, headers) for r in body["results"]])

    def wait(self, take: Take, timeout: float | None) -> Steps[Decision]:
        end = math.inf if timeout is None else monotonic() + timeout
        while (left := end - monotonic()) > 0:
            body = {**encode(take), "max_wait_ms": int(min(60_000, left * 900))}  # a tenth is for the round trip
            try:
                d = decision(*(yield from self.call("take", body, end=end)))
            except UnavailableError as error:
                if error.uncertain or not error.must_deny or monotonic() + 1 >= end:
                    raise
                yield 1.0  # the key will soon have a new owner, or the pool a free connection
                continue
            if d.allowed:
                yield d.delay
                return d
            if d.retry_after is None and d.source in ("local", "owner"):  # a fallback's denial ends with the outage
                raise InvalidError(f"waiting will not help: {d.reason}")
            pause = (1.0 if d.retry_after is None else d.retry_after) + backoff(0)
            if monotonic() + pause >= end:
                break
            yield min(pause, BLOCKED_PAUSE) if d.blocked else pause
        raise DeadlineError("the request cannot be allowed within the timeout")

    def refund(self, take: Take, taken: Decision | None) -> Steps[Decision]:
        body = encode(take)
        if taken is not None and taken.reset_after is not None:
            body["ago_ms"] = math.ceil((monotonic() - taken.received) * 1000)
            body["reset_after_ms"] = round(taken.reset_after * 1000)
            body["delay_ms"] = round(taken.delay * 1000)
        return decision(*(yield from self.call("refund", body)))

    def peek(self, limit: str, key: Key, plan: str) -> Steps[State]:
        query = encode(Take(limit, key, plan=plan))
        del query["cost"]
        body, _ = yield from self.call("peek", query)
        return State(
            body["remaining"], body.get("burst", 0), body.get("spent", 0), body.get("held", 0),
            seconds(body, "retry_after_ms"), seconds(body, "reset_after_ms"),
        )

    def reserve(self, take: Take, ttl: float) -> Steps[tuple[str, Decision]]:
        body, headers = yield from self.call("reserve", {**encode(take), "ttl_ms": math.ceil(ttl * 1000)})
        return body.get("reservation", ""), decision(body, headers)

    def settle(self, op: str, **body: object) -> Steps[Decision]:
        return decision(*(yield from self.call(op, body)))
