"""The calls that are not batched, as steps that either client performs."""

import math
from collections.abc import Iterable, Mapping
from dataclasses import replace
from urllib.parse import urlencode

from . import _wire as wire
from ._clock import Clock
from ._cluster import Call, Cluster, Steps
from ._monotonic import monotonic
from ._types import Decision, InvalidError, State, Take

CORRECTIONS = ("refund", "charge")  # these must outlast a failover, or usage would be lost

Answer = tuple[wire.JSON, Mapping[str, str]]


def several(takes: Iterable[Take]) -> wire.JSON:
    return {"takes": [wire.take(*take) for take in takes]}


def refund(body: wire.JSON, taken: Decision | None) -> wire.JSON | Decision:
    """Return the body of a refund, or its result if the take has paid nothing."""
    if taken is None:
        return body
    if not taken.allowed or taken.rolled_back:
        return replace(taken, allowed=True, retry_after=0.0)
    if taken.dry_run or taken.source == "allow":
        body["unpaid"] = True
    if taken.reset_after is not None:
        body["ago_ms"] = int((monotonic() - taken.received) * 1000)  # rounded up, it could lie before the take's window
        body["reset_after_ms"] = round(taken.reset_after * 1000)
        body["delay_ms"] = round(taken.delay * 1000)
    return body


class Calls:
    def __init__(self, cluster: Cluster, clock: Clock) -> None:
        self.cluster = cluster
        self._clock = clock

    def post(self, op: str, body: wire.JSON, seconds: float = math.inf) -> Steps[Answer]:
        """Call /v1/`op`, for the client's timeout or `seconds`, whichever is shorter."""
        corrects = op in CORRECTIONS
        seconds = min(seconds, self.cluster.timeout * (10 if corrects else 1))
        call = Call(f"/v1/{op}", wire.dump(body), self._clock.now() + seconds, persistent=corrects)
        try:
            return (yield from self.cluster.send(call, self._clock))
        except InvalidError as error:
            if error.field != "unpaid":
                raise
            return {"allowed": True}, {}  # a node of the previous release lacks that field

    def peek(self, subject: wire.JSON) -> Steps[State]:
        end = self._clock.now() + self.cluster.timeout
        call = Call("/v1/peek?" + urlencode(subject, doseq=True), None, end)
        body, _ = yield from self.cluster.send(call, self._clock)
        return State(
            body["remaining"], body.get("burst", 0), body.get("spent", 0), body.get("held", 0),
            wire.seconds(body, "retry_after_ms"), wire.seconds(body, "reset_after_ms"),
        )
