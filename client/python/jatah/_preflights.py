"""Makes forged CORS preflights count, while real ones cost no token and no call to a node.

Only the response tells the two apart. So the preflights of an address take turns, and one that no CORS handler has
answered is paid for before the next may run. The first is paid for twice, which covers the last one, for which nobody
will pay. A preflight that gets no turn pays in advance.
"""

import threading
from collections.abc import Sequence
from dataclasses import dataclass
from time import monotonic

from ._process import PerProcess
from ._table import Table
from ._wire import JSON

TRIES, PAUSE = 400, 0.005  # a preflight waits for its turn for 2 seconds
MAX_BODY = 16  # bytes of an answer to a preflight; some CORS handlers write "OK"


def is_free(status: int, headers: Sequence[tuple[str, str]], size: int) -> bool:
    """Report whether a CORS handler has answered, or the application behind a proxy is down.

    Access-Control-Allow-Origin is no sign, because many applications add it to all responses. A CORS handler that
    refuses the origin sends only Vary. A router that answers OPTIONS itself sends Allow, and often the methods as the
    body too.
    """
    by_router = any(name.lower() == "allow" for name, _ in headers)
    answers = any(
        name.lower() in ("access-control-allow-methods", "access-control-allow-headers")
        or (name.lower() == "vary" and "access-control-request-" in value.lower())
        for name, value in headers
    )
    return (status < 300 and (by_router or (answers and size <= MAX_BODY))) or 502 <= status <= 504


@dataclass
class Account:
    """The preflights of one address. Only the holder of the turn changes it."""

    opened: float
    busy: bool = False  # a preflight has the turn
    unanswered: JSON | None = None  # the take for the last preflight, unless that was free
    owed: int = 0  # how many times that take is still to be made


class Accounts:
    """Holds the addresses that have a preflight in flight, or whose last one was not free. It is safe with threads."""

    def __init__(self) -> None:
        self._state = PerProcess(lambda: (threading.Lock(), Table[Account](lambda account: account.opened)))

    def claim(self, address: str) -> tuple[Account, bool]:
        """Return the account of an address, and whether the caller has got its turn."""
        lock, table = self._state.get()
        with lock:
            account = table.get(address) or Account(monotonic())
            table.put(address, account)
            was_busy, account.busy = account.busy, True
            return account, not was_busy

    def settle(self, address: str, account: Account, take: JSON, free: bool) -> None:
        """End the turn of a preflight that has run."""
        lock, table = self._state.get()
        with lock:
            if free:
                table.pop(address, None)
            else:
                account.owed, account.unanswered, account.busy = 1 if account.unanswered else 2, take, False
