"""Bounded memory for what visitors can invent: keys, plans and paths."""

import hashlib
from collections.abc import Callable
from contextlib import suppress

Name = str | bytes

MAX_ENTRIES = 10_000
MAX_NAME = 64  # characters


def digest(data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=16).digest()


def name_of(value: object) -> Name:
    """Return a short string itself, and a digest of anything else, which a visitor can make kilobytes long."""
    return value if isinstance(value, str) and len(value) <= MAX_NAME else digest(repr(value).encode())


class Table[V](dict[Name, V]):
    """A dict that evicts the tenth of its entries with the lowest rank when it is full.

    It has no lock, so a forked child can go on using it. Threads that race may each add one entry too many.
    """

    def __init__(self, rank: Callable[[V], float]) -> None:
        self._rank = rank

    def put(self, name: Name, value: V) -> None:
        if len(self) >= MAX_ENTRIES and name not in self:
            entries = self.copy()
            ranked = sorted(entries, key=lambda old: self._rank(entries[old]), reverse=True)
            for old in ranked[MAX_ENTRIES * 9 // 10 :]:
                with suppress(KeyError):  # another thread is evicting too
                    del self[old]
        self[name] = value
