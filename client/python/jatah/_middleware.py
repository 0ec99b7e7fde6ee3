"""What the ASGI and the WSGI middleware share: everything but reading a request and writing a response."""

import hashlib
import logging
import math
from collections.abc import Awaitable, Callable, Generator, Mapping
from functools import partial
from time import monotonic
from typing import Any, Literal, NamedTuple
from urllib.parse import parse_qsl, quote_from_bytes

from . import _credentials as credentials
from . import _preflights as preflights
from . import _responses as responses
from . import _wire as wire
from ._address import address_key
from ._buckets import Bucket, Usage
from ._denials import Denials
from ._headers import EXPOSE, EXPOSED
from ._local import GUESSED, LEARNED, LocalFallback
from ._proxies import HIDDEN_CLIENTS, hides_client
from ._responses import Verdict
from ._types import Decision, Error, InvalidError, UnavailableError

type Option[T] = T | Callable[[Any], T] | Callable[[Any], Awaitable[T]]
Fallback = Literal["local", "deny"]
# The logic is a generator that yields whatever may be awaitable. ASGI awaits that, and WSGI sends it straight back.
type Flow[T] = Generator[Any, Any, T]

log = logging.getLogger("jatah")

LOG_INTERVAL = 10.0  # seconds
MAX_PATH = 2049  # bytes; one more than a node reads, so that a longer path gets the highest price
PATH_DELIMITERS = "/:@!$&'()*+,;="  # need no percent-encoding
PREFLIGHT_LIMIT = (Bucket(burst=100, per_second=50),)  # for each address
# No browser puts these into a preflight, and they could make a handler do real work.
NEVER_IN_PREFLIGHT = (
    "authorization", "cookie", "x-api-key", "content-type", "upgrade", "transfer-encoding",
    "x-http-method-override", "x-http-method", "x-method-override",
)


class Request(NamedTuple):
    native: Any  # the scope or the environ, for the user's functions
    method: str
    path: bytes  # as the application routes it: decoded, and without the prefix of its mount
    query: str
    address: str | None
    header: Callable[[str], str]  # by lower-case name; "" if it is absent
    lost_address: bool = False  # the visitor hung up before the server read its address

    def is_preflight(self) -> bool:
        """Report whether this is a CORS preflight as a browser sends it: without credentials or a body."""
        if self.method != "OPTIONS" or not self.header("origin") or not self.header("access-control-request-method"):
            return False
        has_body = self.header("content-length") not in ("", "0")
        overrides_method = "_method" in dict(parse_qsl(self.query))
        return not (has_body or overrides_method or any(map(self.header, NEVER_IN_PREFLIGHT)))


class Limiter:
    """Decides the requests of one middleware. It is safe with threads."""

    def __init__(
        self, take: Callable[[bytes], Decision | Awaitable[Decision]], sleep: Callable[[float], object], limit: str,
        options: Mapping[str, object], fallback: Fallback, on_error: Callable[[Exception], object] | None,
    ) -> None:
        if fallback not in ("local", "deny"):
            raise ValueError(f'fallback must be "local" or "deny", not {fallback!r}')
        if on_error is not None and not callable(on_error):
            raise TypeError("on_error must be a function")
        if options["address"] is not None and not callable(options["address"]):
            raise TypeError("address must be a function")
        self._take = take
        self._sleep = sleep
        self._limit = limit
        self._options = options
        self._on_error = on_error or self._log
        self._logged: dict[object, float] = {}  # by kind, so that bad keys cannot hide an outage or a bug
        self._denials = Denials()
        self._preflights = Usage()
        self._accounts = preflights.Accounts()
        self._reported_proxy = False
        self._local = LocalFallback() if fallback == "local" else None
        self._check_constants()

    def decide(self, request: Request) -> Flow[Verdict]:
        verdict = yield from self._decide(request)
        has_origin = bool(verdict.headers and request.header("origin"))
        if not has_origin and not verdict.status:
            return verdict
        headers = dict(verdict.headers)
        if has_origin:
            headers[EXPOSE] = EXPOSED
        if verdict.status:
            headers.update({"cache-control": "no-store", "content-length": str(len(verdict.body))})
            if has_origin:  # the application's CORS handler never sees a denial
                headers["access-control-allow-origin"] = "*"
        return verdict._replace(headers=headers, body=b"" if request.method == "HEAD" else verdict.body)

    def _check_constants(self) -> None:
        """Reject a wrong constant at the start, and not at every request."""
        constants = {name: value for name, value in self._options.items() if value is not None and not callable(value)}
        get = constants.get
        try:
            wire.take(self._limit, get("key", "key"), get("cost", 1), get("plan"), get("quota"))
            skips(get("skip"))
        except InvalidError as error:
            raise ValueError(str(error)) from None

    def _decide(self, request: Request) -> Flow[Verdict]:
        try:
            if skips((yield from self._option("skip", request))):
                return Verdict({})
            if request.lost_address:  # with any key, because a key function may read the address too
                raise BadKey("the visitor hung up before its address was read", "key")
            is_preflight = request.is_preflight()
            address = (yield from self._address(request)) if is_preflight or self._options["key"] is None else ""
            if is_preflight:
                take = self._describe_preflight(request, address)
            else:
                take = yield from self._describe(request, address)
        except Exception as error:
            yield from self._report(error)
            return responses.bad_key() if isinstance(error, BadKey) else responses.misconfigured()
        flow = self._decide_preflight(take, request, address) if is_preflight else self._decide_take(take, request)
        verdict = yield from flow
        return (yield from self._check_proxy(verdict, request, address)) if address else verdict

    def _check_proxy(self, verdict: Verdict, request: Request, address: str) -> Flow[Verdict]:
        """Report the first request that is counted by the address of a proxy, and turn each such 429 into an error."""
        too_many = verdict.status == 429 and "jatah-blocked" not in verdict.headers
        if (too_many or not self._reported_proxy) and hides_client(address, request.header):
            self._reported_proxy = True
            try:
                yield from self._report(Error(HIDDEN_CLIENTS))
            except BaseException:  # the request was cancelled
                verdict.settle(True)
                raise
            if too_many:
                return responses.problem(500, "untrusted-proxy", f"The server is misconfigured: {HIDDEN_CLIENTS}.", {})
        return verdict

    def _decide_preflight(self, take: wire.JSON, request: Request, address: str) -> Flow[Verdict]:
        if wait := self._preflights.take(address, PREFLIGHT_LIMIT):  # nothing is free without bound
            return responses.local_denial(wait, 0, [], request.header("accept"))
        for _ in range(preflights.TRIES):
            account, has_turn = self._accounts.claim(address)
            probably_forged = account.unanswered and not account.owed  # but a debt comes first
            if has_turn or probably_forged:
                break
            yield self._sleep(preflights.PAUSE)
        if not has_turn:
            verdict = yield from self._decide_take(take, request)
            return verdict if verdict.status else Verdict({}, drop_body=True)
        try:
            while account.unanswered and account.owed:
                if (verdict := (yield from self._decide_take(account.unanswered, request))).status:
                    return verdict
                account.owed -= 1
        finally:
            if account.owed:
                account.busy = False
        return Verdict({}, drop_body=True, settle=partial(self._accounts.settle, address, account, take))

    def _decide_take(self, take: wire.JSON, request: Request) -> Flow[Verdict]:
        try:
            d = yield from self._ask(take)
        except UnavailableError as error:  # not a cancellation, so a visitor who hangs up cannot select the fallback
            return (yield from self._fall_back(error, take, request))
        except Error as error:
            yield from self._report(error)
            return responses.bad_key() if blames_key(error) else responses.misconfigured()
        if d.allowed:
            return Verdict(d.headers, delay=d.delay)
        return responses.denial(d, self._limit, request.header("accept"))

    def _address(self, request: Request) -> Flow[str]:
        address: Any = (yield from self._option("address", request)) if self._options["address"] else request.address
        return address_key(address)

    def _describe_preflight(self, request: Request, address: str) -> wire.JSON:
        """Return the take for a preflight. It calls none of the functions, because they may rely on a known user."""
        plan, quota, cost = (None if callable(value := self._options[n]) else value for n in ("plan", "quota", "cost"))
        take = {"limit": self._limit, "key": ["preflight", address], "preflight": True}
        return priced(wire.with_quota(take, plan, quota), cost, request)

    def _describe(self, request: Request, address: str) -> Flow[wire.JSON]:
        """Return the request's take. `address` is "" if there is a key option."""
        key = address or (yield from self._option("key", request))
        try:
            key = wire.key(shortened(key))  # before the other functions run, which may rely on a valid key
        except InvalidError as error:
            raise BadKey(str(error), "key") if error.field == "key" else error from None
        if not address and not self._options["plain_key"]:
            credentials.check(key, request.header)
        plan = yield from self._option("plan", request)
        quota = yield from self._option("quota", request)
        cost = yield from self._option("cost", request)
        return priced(wire.with_quota({"limit": self._limit, "key": key}, plan, quota), cost, request)

    def _option(self, name: str, request: Request) -> Flow[object]:
        option = self._options[name]
        return (yield option(request.native)) if callable(option) else option

    def _ask(self, take: wire.JSON) -> Flow[Decision]:
        encoded = wire.dump(take)
        if (remembered := self._denials.get(encoded)) is not None:
            return remembered
        try:
            d: Decision = yield self._take(encoded)
        except InvalidError as error:
            if error.problem != "unknown-plan" or "plan" not in take:
                raise
            # A customer whose plan is not defined yet gets the limit's own quota, as in the embedded middleware.
            yield from self._report(error)
            d = yield self._take(wire.dump({name: value for name, value in take.items() if name != "plan"}))
        if self._local:
            self._local.learn(take, d)
        if not d.allowed and d.source != "deny":
            self._denials.add(encoded, d)
        return d

    def _fall_back(self, error: UnavailableError, take: wire.JSON, request: Request) -> Flow[Verdict]:
        d = self._local.decide(take, outage=not error.must_deny) if self._local else None
        if d is None:
            yield from self._report(error)
            return responses.unavailable({"retry-after": "1"}, 1.0)
        error.args = (f"{d.notice}: {error}",)
        yield from self._report(error)
        if d.wait:
            return responses.local_denial(d.wait, d.cost, [self._limit], request.header("accept"), d.blocked)
        return Verdict({})

    def _report(self, error: Exception) -> Flow[None]:
        try:
            yield self._on_error(error)
        except Exception as failure:
            self._log(failure)

    def _log(self, error: Exception) -> None:
        # Other errors may quote a visitor, who must not be able to forge a line of the log.
        text = str(error) if isinstance(error, UnavailableError) else repr(error)
        kind = type(error), blames_key(error), text.startswith(LEARNED), text.startswith(GUESSED)
        if monotonic() - self._logged.get(kind, -math.inf) >= LOG_INTERVAL:
            self._logged[kind] = monotonic()
            log.error("limit %r: %s", self._limit, text, exc_info=None if isinstance(error, Error) else error)


class BadKey(InvalidError):
    """The request has no usable key. Unlike an error that a function raises, this is the visitor's fault."""


def priced(take: wire.JSON, cost: object, request: Request) -> wire.JSON:
    """Add the cost to a take, or else the path by which the node finds it."""
    if cost is not None:
        take["cost"] = wire.integer(cost, "cost")
    else:
        take["path"] = quote_from_bytes(request.path[:MAX_PATH], PATH_DELIMITERS)[:MAX_PATH] or "/"
    return take


def shortened(key: object) -> object:
    """Replace an overlong key of one part by its digest, and return anything else unchanged, even if it is invalid.

    The embedded middleware does the same, so both count a visitor under the same key.
    """
    part = key[0] if isinstance(key, (list, tuple)) and len(key) == 1 else key
    if not isinstance(part, str):
        return key
    try:
        encoded = part.encode()
    except UnicodeError:
        return key
    return ["sha256", hashlib.sha256(encoded).hexdigest()] if len(encoded) > wire.MAX_KEY else key


def blames_key(error: Exception) -> bool:
    return isinstance(error, InvalidError) and error.field.startswith("key")


def skips(value: object) -> bool:
    if value is not None and not isinstance(value, bool):
        raise InvalidError(f"skip must be True or False, not {type(value).__name__}", "skip")
    return bool(value)
