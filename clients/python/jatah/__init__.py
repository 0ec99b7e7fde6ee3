"""Client and middleware for Jatah, a distributed rate limiter. A denial is a result, not an error."""

from ._client import AsyncClient, AsyncReservation, Client, Reservation
from ._middleware import ASGIMiddleware, WSGIMiddleware
from ._types import DeadlineError, Decision, Error, InvalidError, Key, Result, State, Take, UnavailableError

__all__ = [
    "ASGIMiddleware", "AsyncClient", "AsyncReservation", "Client", "DeadlineError", "Decision", "Error",
    "InvalidError", "Key", "Reservation", "Result", "State", "Take", "UnavailableError", "WSGIMiddleware",
]
