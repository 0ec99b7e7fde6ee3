"""Client and middleware for Jatah, a distributed rate limiter. A denial is a result, not an error.

Importing this package does no work and does not load `ssl`, so a server may still fork or apply gevent's patches.
"""

from typing import TYPE_CHECKING

from ._address import address_key
from ._asgi import ASGIMiddleware
from ._credentials import hashed
from ._sync import Client
from ._types import DeadlineError, Decision, Error, InvalidError, Key, Quota, Result, State, Take, UnavailableError
from ._wsgi import WSGIMiddleware

if TYPE_CHECKING:
    from ._async import AsyncClient
else:

    def __getattr__(name):
        if name != "AsyncClient":
            raise AttributeError(f"module 'jatah' has no attribute {name!r}")
        from ._async import AsyncClient  # asyncio imports ssl

        return AsyncClient


__all__ = [
    "ASGIMiddleware", "AsyncClient", "Client", "DeadlineError", "Decision", "Error", "InvalidError", "Key", "Quota",
    "Result", "State", "Take", "UnavailableError", "WSGIMiddleware", "address_key", "hashed",
]
