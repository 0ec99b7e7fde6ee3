"""Keeps credentials out of keys, which appear in the dashboard, the HTTP API, logs and state files."""

import hashlib
import re
from collections.abc import Callable, Iterable
from urllib.parse import parse_qsl, unquote_plus

from ._types import InvalidError

MIN_LENGTH = 8  # a shorter value is an ID, and may equal another by chance
# The names of the embedded middleware, and those of the usual session cookies.
NAME = re.compile(
    r"accesskey|apikey|authorization|cookie|password|secret|session|subscriptionkey|token|sessid$|^(connect)?sid$"
)
PUNCTUATION = re.compile(r"[-_.]")


def hashed(credential: str | None) -> str | None:
    """Return the SHA-256 digest of a credential in hexadecimal, for use as a key, like Hashed in the Go middleware.

    A missing or empty credential stays missing.
    """
    return hashlib.sha256(credential.encode()).hexdigest() if credential else None


def check(key: str | list[str], headers: Callable[[], Iterable[tuple[str, str]]], query: str) -> None:
    """Reject a key with a part that the request has as a credential. Hashing it silently would make blocks miss."""
    for part in [key] if isinstance(key, str) else key:
        if len(part) < MIN_LENGTH:
            continue
        fields = parse_qsl(query) if part in unquote_plus(query) else []
        for name, value in headers():
            if part in value:
                fields += [(name, value), (name, value.rpartition(" ")[2])]  # as in "Bearer TOKEN"
                if name == "cookie":
                    fields += [cookie.strip().partition("=")[::2] for cookie in value.split(";")]
        for name, value in fields:
            if part in (value, value.strip('"')) and NAME.search(PUNCTUATION.sub("", name.lower())):
                raise InvalidError(
                    f"the key is the request's {name[:80]!r}, which seems to be a credential, and keys appear in the "
                    "dashboard, the HTTP API, logs and state files: return jatah.hashed(key), or pass plain_key=True "
                    "if operators may see it"
                )
