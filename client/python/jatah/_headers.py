"""Merges the rate limit headers of stacked middleware, as the embedded middleware does."""

import math
import re
from collections.abc import Mapping

Headers = list[tuple[str, str]]

LIMIT, POLICY = "ratelimit-limit", "ratelimit-policy"
EXPOSE = "access-control-expose-headers"
EXPOSED = (
    "Retry-After, RateLimit, RateLimit-Policy, X-RateLimit-Limit, X-RateLimit-Remaining, X-RateLimit-Reset, "
    "RateLimit-Limit, RateLimit-Remaining, RateLimit-Reset"
)
MEMBER = re.compile(r'(?:"(?:[^"\\]|\\.)*"|[^,"])+')  # of a list, in which commas may be quoted
NAME = re.compile(r'"(?:[^"\\]|\\.)*"')


def merge(ours: Mapping[str, str], theirs: Headers) -> Headers:
    """Return the headers of the application's response together with ours, whose names are in lower case.

    The lists RateLimit and RateLimit-Policy get the members of both. For members of the same name, and for headers with
    a single value, the limit with less left wins, and then the one with the longer wait. A legacy policy such as
    30;w=10 has no names to merge by, so it comes from the limiter that supplies RateLimit-Limit. A policy that does not
    describe that header is the application's own, and stays.
    """
    present = {name.lower(): value for name, value in theirs}
    if present.keys().isdisjoint(ours):
        return [*theirs, *ours.items()]
    added = dict(ours)
    replaced: set[str] = set()
    for prefix in ("x-ratelimit-", "ratelimit-"):
        triple = {prefix + "limit", prefix + "remaining", prefix + "reset"}
        if triple.isdisjoint(ours):
            continue
        our_rest, their_rest = number(ours.get(prefix + "remaining")), number(present.get(prefix + "remaining"))
        they_wait_longer = number(present.get(prefix + "reset", "0")) > number(ours.get(prefix + "reset", "0"))
        they_win_tie = "retry-after" in present or (they_wait_longer and "retry-after" not in ours)
        if their_rest < our_rest or (their_rest == our_rest and they_win_tie):
            added = {name: value for name, value in added.items() if name not in triple}
        else:
            replaced |= triple
    if not NAME.match(ours.get(POLICY, "")):
        lost_limit = LIMIT in ours and LIMIT not in added
        if LIMIT in added and is_outdated(theirs, [*ours.items()]):
            theirs = [header for header in theirs if header[0].lower() != POLICY]
        elif POLICY in present or lost_limit:
            added.pop(POLICY, None)
    lists = merge_lists([*added.items()], theirs)
    added |= lists
    replaced |= lists.keys()
    if any(value == EXPOSED for _, value in theirs):
        added.pop(EXPOSE, None)
    return [*(header for header in theirs if header[0].lower() not in replaced), *added.items()]


def is_outdated(theirs: Headers, ours: Headers) -> bool:
    """Report whether their legacy policy describes their RateLimit-Limit, but not ours, which replaces it."""
    shown = legacy_member(ours, limit_of=ours)
    describes_us = shown is not None and legacy_member(theirs, limit_of=ours) == shown
    return legacy_member(theirs, limit_of=theirs) is not None and not describes_us


def legacy_member(headers: Headers, limit_of: Headers) -> str | None:
    """Return the member of a legacy policy whose quota is the RateLimit-Limit of some headers."""
    quotas = tuple(value + ";" for name, value in limit_of if name.lower() == LIMIT)
    return next((member for member in members(headers, POLICY) if member.startswith(quotas)), None)


def merge_lists(ours: Headers, theirs: Headers) -> dict[str, str]:
    our_limits, their_limits = members(ours, "ratelimit"), members(theirs, "ratelimit")
    shared = our_limits.keys() & their_limits.keys()
    tighter = {name for name in shared if rank(their_limits[name]) < rank(our_limits[name])}
    lists = {}
    for field in ("ratelimit", "ratelimit-policy"):
        merged = members(ours, field)
        if not merged:
            continue
        for name, member in members(theirs, field).items():
            if name in tighter or name not in merged:
                merged[name] = member
        lists[field] = ", ".join(merged.values())
    return lists


def members(headers: Headers, field: str) -> dict[str, str]:
    """Return the members of a list by their names."""
    found = [member.strip() for name, line in headers if name.lower() == field for member in MEMBER.findall(line)]
    return {name[0] if (name := NAME.match(member)) else member: member for member in found if member}


def rank(member: str) -> tuple[float, float]:
    """Order the members of RateLimit from the tightest: by the tokens left, and then by the longer wait."""
    parameters = dict(re.findall(r";(\w+)=([0-9]+)", NAME.sub("", member)))
    # Another limiter may follow draft 12, which renames r to a, and t to w.
    return number(parameters.get("r", parameters.get("a"))), -number(parameters.get("t", parameters.get("w")))


def number(value: str | None) -> float:
    return int(value) if value and value.isdecimal() else math.inf
