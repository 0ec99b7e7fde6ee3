"""Client and middleware for Jatah, a distributed rate limiter. A denial is a result, not an error.

Importing this package does no work and does not load `ssl`, so a server may still fork or apply gevent's patches.
"""

from ._address import address_key
from ._asgi import ASGIMiddleware
from ._credentials import hashed
from ._permits import Permit
from ._sync import Client
from ._types import (
    DeadlineError,
    Decision,
    DeniedError,
    Error,
    InvalidError,
    Key,
    Quota,
    Result,
    State,
    Take,
    UnavailableError,
)
from ._wsgi import WSGIMiddleware
lazy from ._async import AsyncClient  # asyncio imports ssl

__all__ = [
    "ASGIMiddleware", "AsyncClient", "Client", "DeadlineError", "Decision", "DeniedError", "Error", "InvalidError",
    "Key", "Permit", "Quota", "Result", "State", "Take", "UnavailableError", "WSGIMiddleware", "address_key", "hashed",
]
