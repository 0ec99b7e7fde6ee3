"""The fallback "local", which decides the requests that no node has decided by what the nodes said last."""

import math
from operator import itemgetter
from typing import Any, NamedTuple

from ._buckets import SECOND, Bucket, Usage
from ._monotonic import monotonic
from ._table import Name, Table, name_of
from ._types import Decision
from ._wire import JSON

GUESS = (Bucket(burst=100, per_second=10),)  # in requests, because the unit of an unknown limit could be anything
RECENT_RULES = 8  # that are kept parsed

LEARNED = "the shared limit is not enforced, and this process applies the limit that it last learned"
GUESSED = (
    "the shared limit is not enforced, and this process knows no limit, so each key gets 10 requests a second; "
    "check the nodes' addresses"
)


class Rule(NamedTuple):
    """The field "local" of a node's decision. It has either `always` or `buckets`."""

    always: str = ""  # "allow" or "deny"
    buckets: tuple[Bucket, ...] = ()
    override: bool = False  # the buckets are for this key only
    empty: int = 0  # after a denial, the index of the bucket that lacks the tokens


class Denial(NamedTuple):
    """What a node's denial says about a key. Times are by monotonic()."""

    blocked_until: float = 0.0
    full_at: float = 0.0  # of the empty bucket
    empty: int = 0  # the index of that bucket

    def rank(self) -> float:
        """Blocks are evicted last, because a visitor can cause any number of other denials."""
        return math.inf if self.blocked_until > monotonic() else self.full_at


class LocalDecision(NamedTuple):
    wait: float  # in seconds; 0 if the request is allowed, and infinite if waiting will not help
    cost: int
    blocked: bool = False
    notice: str = LEARNED  # for the operator


class LocalFallback:
    """What one middleware has learned. It is safe with threads, and a forked child keeps it.

    Denials and usage are kept by key alone, so that naming another plan gains a visitor nothing. No answer refills a
    bucket, or a flood that makes takes fail now and then would get a new burst each time.
    """

    def __init__(self) -> None:
        self._always = ""
        # These values start with the time of their answer, so that the entries that are in use outlast a flood.
        self._plans: Table[tuple[float, Rule]] = Table(itemgetter(0))
        self._overrides: Table[tuple[float, Rule]] = Table(itemgetter(0))  # by key
        self._costs: Table[tuple[float, int]] = Table(itemgetter(0))  # by path, unless it costs 1
        self._denials: Table[Denial] = Table(Denial.rank)  # by key
        self._debts: Table[float] = Table(float)  # by key, when a cost of 0 passes again
        self._preflight: Rule | None = None  # the quota of preflights, which the node chooses
        self._usage = Usage()
        self._recent: list[tuple[object, Rule | None]] = []

    def learn(self, take: JSON, d: Decision) -> None:
        """Note a node's decision. Every healthy request pays for this, so it skips the tables that are empty."""
        rule = self._parse(d._local)
        if rule is None:
            return
        self._always = rule.always
        if "preflight" in take:  # its quota and its cost are not those of other requests
            if not rule.override:
                self._preflight = rule
            return
        if not d.allowed and d.source == "deny":  # the node could not decide either
            return

        if rule.override:
            self._overrides.put(key_name(take), (d.received, rule))
        elif rule.buckets:
            self._plans.put(plan_name(take), (d.received, rule))
            if self._overrides:
                self._overrides.pop(key_name(take), None)

        if not d.allowed and not d.empty_share:  # an empty share says nothing about the key
            self._learn_denial(key_name(take), rule, d)
        elif d.allowed and self._denials and d.cost > 0:
            self._denials.pop(key_name(take), None)
        if d.allowed and self._debts:
            self._debts.pop(key_name(take), None)

        if "path" in take:
            if d.cost != 1:
                self._costs.put(name_of(take["path"]), (d.received, d.cost))
            elif self._costs:
                self._costs.pop(name_of(take["path"]), None)

    def decide(self, take: JSON, outage: bool) -> LocalDecision | None:
        """Decide a take that has failed, or return None if only a node may."""
        if self._always == "deny":
            return None
        key, cost = key_name(take), self._cost(take)
        denial = self._denials.get(key, Denial())
        if (wait := denial.blocked_until - monotonic()) > 0:
            return LocalDecision(wait, cost, blocked=True)
        if self._always == "allow":
            return LocalDecision(0.0, cost)
        if cost == 0 and (wait := self._debts.get(key, 0.0) - monotonic()) > 0:  # the buckets deny any other cost
            return LocalDecision(wait, cost)
        if "preflight" in take and self._preflight and self._preflight.buckets:
            return LocalDecision(self._usage.take(key, self._preflight.buckets, cost), cost)
        if learned := self._overrides.get(key) or self._plans.get(plan_name(take)):
            _, rule = learned
            return LocalDecision(self._usage.take(key, rule.buckets, cost, denial.empty, denial.full_at), cost)
        if not outage:  # a flood can make takes fail at healthy nodes, and the guess may be far above the limit
            return None
        return LocalDecision(self._usage.take(key, GUESS, 1, denial.empty, denial.full_at), 1, notice=GUESSED)

    def _parse(self, field: object) -> Rule | None:
        for known, rule in self._recent:
            if known == field:
                return rule
        rule = parse_rule(field)
        self._recent = [(field, rule), *self._recent][:RECENT_RULES]
        return rule

    def _learn_denial(self, key: Name, rule: Rule, d: Decision) -> None:
        if d.retry_after is not None:
            full_at = end = d.received + d.retry_after
            if rule.buckets:  # when the wait ends, the key has the tokens for this one request
                empty = rule.buckets[rule.empty]
                full_at += max(0, empty.burst - d.cost) * empty.interval / SECOND
            self._denials.put(key, Denial(end if d.blocked else 0.0, full_at, rule.empty))
            if d.cost == 0 and not d.blocked:
                self._debts.put(key, end)
        elif d.blocked:
            self._denials.put(key, Denial(blocked_until=math.inf))

    def _cost(self, take: JSON) -> int:
        if "cost" in take:
            return int(take["cost"])
        _, cost = self._costs.get(name_of(take["path"]), (0.0, 1))
        return cost


def parse_rule(field: Any) -> Rule | None:
    """Return None if the field is missing or malformed, because the decision is valid without it."""
    try:
        if field.get("always") in ("allow", "deny"):
            return Rule(always=field["always"])
        buckets = tuple(Bucket(bucket["burst"], bucket["per_second"]) for bucket in field["buckets"])
    except (AttributeError, KeyError, OverflowError, TypeError, ValueError):
        return None
    empty = field.get("empty", 0)
    if not (isinstance(empty, int) and 0 <= empty < len(buckets)):
        return None
    return Rule(buckets=buckets, override=field.get("override") is True, empty=empty)


def key_name(take: JSON) -> Name:
    key = take["key"]
    return name_of(key[0] if len(key) == 1 else key)  # ["ada"] and "ada" are the same key


def plan_name(take: JSON) -> Name:
    """Name a take's plan and quota."""
    if "rate" in take or "rates" in take or "burst" in take:
        return name_of((take.get("plan"), take.get("rate"), take.get("rates"), take.get("burst")))
    return name_of(take["plan"]) if "plan" in take else ""
