from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Union

Key = Union[str, Sequence[str]]


class Error(Exception):
    """The base class of this package's errors."""


class InvalidError(Error):
    """The call was rejected, and repeating it will not help. `field` names the invalid field, if it is known."""

    def __init__(self, detail: str, field: str = "") -> None:
        super().__init__(detail)
        self.field = field


class UnavailableError(Error):
    """No node decided. If `uncertain`, the call may have been applied. If `must_deny`, do not fail open."""

    def __init__(self, detail: str, uncertain: bool = False, must_deny: bool = False) -> None:
        super().__init__(detail)
        self.uncertain = uncertain
        self.must_deny = must_deny


class DeadlineError(Error):
    """A wait cannot end within its timeout."""


class Take(NamedTuple):
    """One request of a take-all."""

    limit: str
    key: Key
    cost: int = 1
    plan: str = ""


@dataclass(frozen=True)
class Decision:
    """The answer to one request, which is true if it is allowed. Times are in seconds."""

    allowed: bool
    remaining: int
    retry_after: float | None  # None if waiting will not help; see reason
    reset_after: float | None
    delay: float  # how long to wait before proceeding, if the limit has a queue
    source: str
    blocked: bool
    reason: str
    headers: Mapping[str, str] = field(repr=False)  # the rate limit headers and Retry-After, in lower case
    received: float = field(repr=False)  # by time.monotonic

    def __bool__(self) -> bool:
        return self.allowed


@dataclass(frozen=True)
class Result:
    """The answer to a take-all, which is true if it is allowed."""

    allowed: bool
    violated: Sequence[str]
    decisions: Sequence[Decision]

    def __bool__(self) -> bool:
        return self.allowed


@dataclass(frozen=True)
class State:
    """A key as its owner sees it. Times are in seconds, or None for never."""

    remaining: int
    burst: int
    spent: int
    held: int
    retry_after: float | None
    reset_after: float | None
