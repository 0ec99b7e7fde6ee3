"""The life of a permit, without I/O: it is asked for, renewed, replaced if a node has lost it, and released.

A client plays the turns of a Holder in the background, one at a time. The caller's block only waits for the grant, and
says when it has ended. So whatever interrupts the caller, a grant is never dropped between the node and the block.
"""

import logging
import math
import random
import threading
from collections.abc import Callable
from dataclasses import dataclass

from . import _wire as wire
from ._calls import Calls
from ._cluster import Steps, Wait, backoff
from ._monotonic import monotonic
from ._types import DeadlineError, Decision, DeniedError, Error, InvalidError, UnavailableError
from ._waiting import BLOCKED_PAUSE, deadline

log = logging.getLogger("jatah")

MAX_WAIT = 10.0  # seconds of one request, and so the time that a frozen node can cost
MAX_WAITS = 256  # requests that wait at a node. Each needs a file descriptor, of which a process often has only 1024.
RETRY = 1.0  # seconds between the tries to release a permit, or to renew one that has expired
LOG_INTERVAL = 10.0  # seconds


@dataclass(frozen=True)
class Permit[Event]:
    """One slot of a concurrency limit, which is held until its block ends."""

    decision: Decision
    lost: Event  # set before the slot can go to another holder, and never cleared. Stop the work then.


class Holders:
    """What the permits of one process or event loop share. It is safe with threads."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._waiting: set[Holder] = set()  # at a node
        self._queued: dict[Holder, None] = {}  # for room among those, oldest first
        self._logged_at = -math.inf

    def enter(self, holder: Holder) -> bool:
        """Report whether the holder may wait at a node. If not, it is woken when it may."""
        with self._lock:
            if len(self._waiting) < MAX_WAITS:
                self._waiting.add(holder)
            elif holder not in self._waiting:
                self._queued[holder] = None
            return holder in self._waiting

    def leave(self, holder: Holder) -> None:
        with self._lock:
            self._queued.pop(holder, None)
            self._waiting.discard(holder)
            if self._queued and len(self._waiting) < MAX_WAITS:
                heir = next(iter(self._queued))
                del self._queued[heir]
                self._waiting.add(heir)
                heir.wake()

    def report(self, what: str, error: Error) -> None:
        """Log an error that no caller sees."""
        if monotonic() - self._logged_at >= LOG_INTERVAL:
            self._logged_at = monotonic()
            log.warning("cannot %s a permit: %s", what, error)


class Holder:
    """One call of `permit`. Times are by monotonic()."""

    def __init__(
        self, holders: Holders, calls: Calls, request: wire.JSON, wait: bool, timeout: float | None,
        wake: Callable[[], None],
    ) -> None:
        if not isinstance(wait, bool) or (timeout is not None and not wait):
            raise InvalidError("wait must be True or False, and a timeout needs wait=True", "wait")
        self.wake = wake  # begins the next turn at once
        self.deadline = deadline(timeout)  # of the wait for the first grant
        self.outcome: Decision | Error | None = None  # of that wait
        self.has_tried_release = False  # or has found that there is nothing to release
        self._holders, self._calls, self._request, self._waits = holders, calls, request, wait
        self._asked = monotonic()
        self._failures = 0  # of requests for a permit, in a row
        self._last_failure: Error | None = None
        self._id = ""
        self._expires = self._margin = 0.0
        self._has_asked = self._lost = self._ended = False

    def granted(self) -> Decision:
        """Return the decision when the caller has stopped waiting. Raise unless there is a permit."""
        if self.outcome is None:
            raise DeadlineError("no permit was granted within the timeout") from self._last_failure
        if isinstance(self.outcome, Error):
            raise self.outcome
        return self.outcome

    def sure_for(self) -> float:
        """Return the seconds for which the slot cannot go to another holder, or 0 from the moment when it is lost."""
        left = math.inf if self._ended else self._expires - self._margin - monotonic()
        if left <= 0:
            self._lost = True
        return 0.0 if self._lost else left

    def end(self) -> None:
        """Give up the wait, or release the permit."""
        self.sure_for()  # a loss that nobody has seen yet remains visible after the block
        self._ended = True
        self.wake()

    def turn(self) -> Steps[float | None]:
        """Make at most one call. Return the seconds until the next turn, or None after the last."""
        if self._ended:
            return (yield from self._release())
        if self._id:
            return (yield from self._renew())
        try:
            return (yield from self._ask())
        except Error as error:
            is_awaited = self.outcome is None
            if is_awaited and not (self._waits and isinstance(error, UnavailableError)):
                self.outcome = error
                return math.inf
            if not self._ended:
                self._holders.report("acquire", error)
            self._failures, self._last_failure = self._failures + 1, error
            return backoff(self._failures)

    def _ask(self) -> Steps[float]:
        sent, body, wait = monotonic(), self._request, None
        if self._waits and self._holders.enter(self):
            # A caller is in no queue between two requests. The jitter keeps that moment from meeting the end of each
            # job. Half of the time is kept for another node, in case this one freezes.
            seconds = min(MAX_WAIT * random.uniform(0.5, 1), max((self.deadline - sent) / 2, RETRY))
            wait = Wait(seconds, lambda: self._ended)
            body = body | {"max_wait_ms": math.ceil(seconds * 1000), "waited_ms": int((sent - self._asked) * 1000)}
        elif self._has_asked:  # only a first request goes without room, in case the crowd waits for other keys
            return math.inf
        self._has_asked = True
        try:
            answer, headers = yield from self._calls.post("acquire", body, wait=wait)
        finally:
            if wait:
                self._holders.leave(self)
        decision = wire.decision(answer, headers)
        if decision:
            self._holders.leave(self)
            return (yield from self._accept(answer, decision, sent))
        if not self._waits:
            raise DeniedError(decision)
        if decision.blocked and decision.retry_after is None:
            raise InvalidError(f"waiting will not help: {decision.reason}")
        self._failures, self._last_failure = 0, None
        if not wait or monotonic() - sent >= wait.seconds:
            return 0.0
        return min(decision.retry_after or RETRY, BLOCKED_PAUSE) + backoff(0)  # the key is blocked, or the node stops

    def _accept(self, answer: wire.JSON, decision: Decision, sent: float) -> Steps[float]:
        """The lifetime counts from the request, so it is never too long, however late the response has come."""
        lifetime = wire.seconds(answer, "expires_in_ms") or 0.0
        self._id = answer.get("permit", "")
        self._expires = sent + (wire.seconds(answer, "waited_ms") or 0.0) + lifetime
        self._margin = min(lifetime / 10, 1.0)  # for the work to stop
        if monotonic() >= self._expires - self._margin:
            yield from self._release()
            self._id = ""
            raise UnavailableError("the permit has expired on its way from the node", must_deny=True)
        if self.outcome is None:
            self.outcome = decision
        self._waits, self.deadline = True, math.inf  # for a replacement, whose age lets it pass first
        return (self._expires - monotonic()) / 3

    def _renew(self) -> Steps[float]:
        sent = monotonic()
        left = self._expires - sent
        try:  # a silent node must leave time to ask another one, however short the permit is
            answer, _ = yield from self._calls.post("acquire", self._naming_permit(), left / 2 if left > 0.1 else RETRY)
        except Error as error:
            self._holders.report("renew", error)
            if isinstance(error, InvalidError) and error.problem == "unknown-permit":
                self._lost, self._id = True, ""
                return 0.0
        else:  # no node shortens a permit, but one that cannot reach the key's owner knows of fewer renewals
            self._expires = max(self._expires, sent + (wire.seconds(answer, "expires_in_ms") or 0.0))
        left = self._expires - sent
        return sent + (max(left / 3, 0.01) if left > 0 else RETRY) - monotonic()

    def _release(self) -> Steps[float | None]:
        """A failure must not replace the result of the block. The release is repeated until the permit expires."""
        self._holders.leave(self)
        try:
            if self._id:
                yield from self._calls.post("release", self._naming_permit(), repeatable=True)
        except InvalidError as error:
            if error.problem != "unknown-permit":
                self._holders.report("release", error)
        except UnavailableError as error:
            self._holders.report("release", error)
            return RETRY if monotonic() < self._expires else None
        finally:
            self.has_tried_release = self._ended
        return None

    def _naming_permit(self) -> wire.JSON:
        return {"limit": self._request["limit"], "key": self._request["key"], "permit": self._id}
