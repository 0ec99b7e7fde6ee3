"""Keeps credentials out of keys, which appear in the dashboard, the HTTP API, logs and state files."""

import hashlib
from collections.abc import Callable

from ._types import InvalidError

MIN_LENGTH = 8  # a shorter value is an ID, and may equal another by chance
# These always hold a credential. A field whose name only suggests one, such as X-Token-Subject or pageToken, may repeat
# the account's ID, and that must not fail the request.
HEADERS = ("authorization", "x-api-key")


def hashed(credential: str | None) -> str | None:
    """Return the SHA-256 digest of a credential in hexadecimal, for use as a key, like Hashed in the Go middleware.

    A missing or empty credential stays missing.
    """
    return hashlib.sha256(credential.encode()).hexdigest() if credential else None


def check(key: str | list[str], header: Callable[[str], str]) -> None:
    """Reject a key with a part that the request has as a credential. Hashing it silently would make blocks miss."""
    parts = [key] if isinstance(key, str) else key
    for name in HEADERS:
        line = header(name)
        token = line.rpartition(" ")[2]  # as in "Bearer TOKEN"
        if any(len(part) >= MIN_LENGTH and part in (line, token) for part in parts):
            raise InvalidError(
                f"the key is the request's {name}, which is a credential, and keys appear in the dashboard, the HTTP "
                "API, logs and state files: return jatah.hashed(key), or pass plain_key=True if operators may see it"
            )
