"""Chooses nodes and retries calls, without I/O. A call is a generator of steps, which either client performs."""

import math
import random
from collections.abc import Callable, Generator, Iterable, Mapping
from dataclasses import dataclass
from time import monotonic
from typing import Any, NamedTuple
from urllib.parse import urlsplit
lazy import ssl  # gevent must patch it first

from . import _wire as wire
from ._clock import Clock
from ._outage import Outage
from ._types import UnavailableError

BATCH_PATH = "/v1/batch"
ROUNDS = 4  # through all nodes, for a call that decides
AVOID = 10.0  # seconds for which a failed address is skipped while another responds
# Nodes close idle connections after 2 minutes and proxies after one. A take that races with that cannot be retried.
IDLE = 30.0
# The least seconds between two moves away from nodes without a lease. In a total outage no node has one, and a client
# that kept moving would collect the share of each.
LEAVE_INTERVAL = 60.0
MAX_UNBATCHED = 64  # concurrent requests other than batches and waits for permits, which have bounds of their own
RESULTS = frozenset({"results", "allowed", "remaining", "permit", "released", "paused"})  # each answer has one of these


class Node:
    """One of the client's `addrs`. Its name may have several IP addresses, which fail independently."""

    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        if not parts.hostname or parts.scheme not in ("http", "https") or "@" in parts.netloc or parts.query:
            raise ValueError(f"{url!r} is not an address such as 10.0.0.1:8080 or https://jatah.internal")
        self.url = url
        self.secure = parts.scheme == "https"
        self.host = parts.hostname
        self.port = parts.port or (443 if self.secure else 80)
        self.prefix = parts.path
        self.failed_at: dict[str, float] = {}  # by IP address; -inf if it never has
        self.lookup_failed_at = -math.inf
        self.resolve_after = -math.inf  # the name is looked up whenever a new connection is likely to be needed

    def oldest_failure(self) -> float:
        return min(self.failed_at.copy().values(), default=self.lookup_failed_at)

    def set_addresses(self, ips: list[str]) -> None:
        self.failed_at = {ip: self.failed_at.get(ip, -math.inf) for ip in ips}

    def avoid(self, ip: str) -> None:
        self.failed_at[ip] = monotonic()
        self.resolve_after = -math.inf


class Lookup(NamedTuple):
    """A step that resolves a node's name. Its result is a list of IP addresses, or a Failure."""

    node: Node
    seconds: float


class Request(NamedTuple):
    """A step that sends a request. Its result is a Response or a Failure."""

    node: Node
    ip: str
    call: Call
    seconds: float
    connect_seconds: float


type Step = Lookup | Request | float  # a number is a pause in seconds
type Steps[T] = Generator[Step, Any, T]


class Response(NamedTuple):
    status: int
    headers: Mapping[str, str]  # by lower-case name
    body: bytes
    leave: bool  # see Cluster.leaves


class Failure(NamedTuple):
    detail: str
    sent: bool
    busy: bool = False  # the client had no free connection or file descriptor, which is not the node's fault
    mismatch: bool = False  # the peer is up, but one side rejects the other's certificate or protocol
    timed_out: bool = False  # while connecting, as at a frozen node


class Wait(NamedTuple):
    """The time for which a node may hold a request before it responds.

    Closing the connection would end the wait, but lose a permit that is already on its way. So when the caller gives
    up, the transport closes only its own direction, and reads for one more timeout.
    """

    seconds: float
    given_up: Callable[[], bool]


@dataclass
class Call:
    path: str
    body: bytes | None  # None for a GET
    end: float  # by the Clock
    persistent: bool = False  # retry until the end while it was not applied, because usage would be lost otherwise
    repeatable: bool = False  # sending the call twice does no harm; any other counts each time that a node receives it
    wait: Wait | None = None  # then `end` bounds only when an attempt may begin

    # What the attempts have found so far.
    detail: str = "the deadline has passed"
    uncertain: bool = False
    no_owner: bool = False
    busy: bool = False
    mismatch: bool = False
    timed_out: bool = False

    @property
    def batch(self) -> bool:
        return self.path == BATCH_PATH

    @property
    def given_up(self) -> bool:
        return self.wait is not None and self.wait.given_up()

    @property
    def method(self) -> str:
        return "GET" if self.body is None else "POST"


@dataclass
class Round:
    """What one pass through the nodes has found."""

    pause: float  # before the next one
    reached: bool = False  # some node may be up, so another round may help
    responsive: bool = False  # some node has answered, so those that have failed are not worth the wait


def backoff(rounds: int) -> float:
    return random.uniform(0.5, 1) * 0.025 * (1 << min(rounds, 5))


class Cluster:
    """What a client knows of the nodes. It needs no lock: a race between threads only changes the choice of node."""

    def __init__(self, addrs: str | Iterable[str], token: str, tls: ssl.SSLContext | None, timeout: float) -> None:
        scheme = "https://" if tls else "http://"
        addrs = [addrs] if isinstance(addrs, str) else addrs
        self.nodes = [Node((addr if "://" in addr else scheme + addr).rstrip("/")) for addr in addrs]
        if not self.nodes:
            raise ValueError("addrs must be one or more HTTP addresses")
        token = token.strip()
        if not (token.isascii() and token.isprintable()):
            raise ValueError("token must be printable ASCII")
        if not 0 < timeout < math.inf:
            raise ValueError("timeout must be a positive number of seconds")
        random.shuffle(self.nodes)
        self.timeout = timeout
        self._tls = tls
        self.headers = {"Content-Type": "application/json"}
        if token:
            self.headers["Authorization"] = f"Bearer {token}"
        self.batched: dict[str, bool] = {}  # by call, such as "charge": its last response has offered batches
        self._answered_at = -math.inf
        self._left_at = -math.inf  # when the client last left a node without a lease
        self._last_failure = ""  # of any attempt since the last answer
        self.outage: Outage | None = None  # from a failure after a whole timeout of silence until the next answer

    def tls(self) -> ssl.SSLContext:
        if self._tls is None:
            self._tls = ssl.create_default_context()
        return self._tls

    def leaves(self, headers: Mapping[str, str]) -> bool:
        """Report whether a response sends the client to another node, because this one is stopping or cut off.

        The transport then closes its connections, which is the only way to another node behind a load balancer.
        """
        if "jatah-no-lease" in headers and monotonic() - self._left_at >= LEAVE_INTERVAL:
            self._left_at = monotonic()
            return True
        return "jatah-stopping" in headers

    def unavailable(self, detail: str, uncertain: bool) -> UnavailableError:
        """Return the error of a call that has tried the nodes, or has waited a whole timeout for its turn."""
        detail = self._with_cause(detail)
        if monotonic() - self._answered_at >= self.timeout:
            self.outage = outage = self.outage or Outage(self.timeout, detail)
            outage.renew(detail)
        else:
            self.outage = None
        return UnavailableError(detail, uncertain, must_deny=not self.outage)

    def overloaded(self, detail: str, uncertain: bool = False) -> UnavailableError:
        """Return the error of a call that this process was too busy to send. That is no evidence of an outage."""
        return UnavailableError(self._with_cause(detail), uncertain, must_deny=not self.outage)

    def send(self, call: Call, clock: Clock) -> Steps[tuple[wire.JSON, Mapping[str, str]]]:
        """Try the nodes until one answers, and return the body and headers of its response."""
        rounds = 0
        while True:
            this = Round(backoff(rounds))
            # The sort is stable, so calls stay at one node until it fails, and then prefer the oldest failure.
            for node in sorted(self.nodes, key=Node.oldest_failure):
                if answer := (yield from self._try_node(node, call, this, clock)):
                    return answer
            rounds += 1
            exhausted = rounds >= ROUNDS and not call.persistent
            if exhausted or not this.reached or clock.now() + this.pause >= call.end:
                raise self._give_up(call)
            yield this.pause

    def _with_cause(self, detail: str) -> str:
        """A take that expires behind others has met no failure itself, but its error may be the one that is logged."""
        cause = self._last_failure
        return detail if cause in detail else f"{detail}; last failure: {cause}"

    def _try_node(
        self, node: Node, call: Call, this: Round, clock: Clock
    ) -> Steps[tuple[wire.JSON, Mapping[str, str]] | None]:
        if monotonic() >= node.resolve_after and (left := call.end - clock.now()) > 0:
            found = yield Lookup(node, min(left, self.timeout / 2))
            if not isinstance(found, Failure):
                node.set_addresses(found)
            elif found.busy and not node.failed_at:
                self._note_failure(node, "", call, this, found)
            else:  # the addresses that are already known may still work
                node.lookup_failed_at = monotonic()
                call.detail = self._last_failure = found.detail
        for ip, failed_at in sorted(node.failed_at.copy().items(), key=lambda item: item[1]):
            left = call.end - clock.now()
            if left <= 0 or (this.responsive and monotonic() - failed_at < AVOID):
                break
            # A call that may be repeated keeps time for a second node.
            seconds = min(left, self.timeout / 2) if call.repeatable else left
            if call.wait:
                seconds = call.wait.seconds + self.timeout
            reply = yield Request(node, ip, call, seconds, min(seconds, self.timeout / 3))
            if call.given_up and (isinstance(reply, Failure) or reply.status != 200):
                raise self.overloaded("the caller has given up")  # which is not the node's fault
            if isinstance(reply, Failure):
                self._note_failure(node, ip, call, this, reply)
            elif body := self._read(node, ip, call, this, reply):
                return body, reply.headers
            if call.uncertain and not call.repeatable:
                raise self._give_up(call)
        return None

    def _note_failure(self, node: Node, ip: str, call: Call, this: Round, failure: Failure) -> None:
        if failure.busy and call.batch:  # no file descriptor: a visitor could keep every probe from reaching the nodes
            self.outage = None
        if failure.mismatch:  # a wrong setting does not heal, so a guessed limit would replace a strict one for good
            self._answered_at, self.outage = monotonic(), None
        if failure.busy and not call.persistent and not call.uncertain:
            raise self.overloaded(failure.detail)
        call.detail = f"no response from {node.url}: {failure.detail}"
        if not failure.busy:
            node.avoid(ip)
            self._last_failure = call.detail
        call.uncertain |= failure.sent
        call.busy |= failure.busy
        call.mismatch |= failure.mismatch
        call.timed_out |= failure.timed_out
        this.reached |= failure.sent or failure.busy

    def _read(self, node: Node, ip: str, call: Call, this: Round, response: Response) -> wire.JSON | None:
        """Return the body if it answers the call, or None if the call may be retried. Raise if it is rejected."""
        status, body = response.status, wire.load(response.body)
        decided = status in (200, 429, 503) and not RESULTS.isdisjoint(body)
        problem = "" if decided else wire.problem_name(body)
        # A stopping node writes a 408 of this type to each idle connection, and decides nothing more on it.
        refused = status in (429, 503) or problem == "not-ready"
        rejected = not decided and not refused and status < 500
        answered = decided or rejected or problem not in ("", "not-ready")
        if answered:
            self._answered_at, self.outage, self._last_failure = monotonic(), None, ""
            node.resolve_after = self._answered_at + IDLE
        if response.leave or not answered:
            node.avoid(ip)
        if decided:
            return body
        call.detail = str(body.get("detail") or f"unexpected response {status} from {node.url}")
        if rejected:
            raise wire.rejection(body, call.detail)
        if not answered:
            self._last_failure = call.detail
        if body.get("reason") == "no-owner":
            call.no_owner = True
        else:
            # Envoy also sends a 503 if a node resets the connection after applying a refund or a charge.
            proxy_may_have_lost = call.persistent and status == 503 and not problem
            call.uncertain |= not refused or problem == "unavailable" or proxy_may_have_lost
        this.reached = True
        this.responsive |= answered
        if answered and (after := response.headers.get("retry-after", "")).isdecimal():
            this.pause = max(this.pause, float(after))
        return None

    def _give_up(self, call: Call) -> UnavailableError:
        uncertain = call.uncertain and not call.repeatable
        if call.mismatch:
            return UnavailableError(self._with_cause(call.detail), uncertain, must_deny=True)
        # A wait is silent by design, so its failure is no evidence of an outage.
        error = (self.overloaded if call.busy or call.wait else self.unavailable)(call.detail, uncertain)
        error.must_deny |= call.no_owner
        error._timed_out = call.timed_out
        return error
