"""The kinds of calls that travel in batches. Each has its own, so that no take waits for the owners of other calls."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from . import _wire as wire
from ._cluster import MAX_UNBATCHED


@dataclass(frozen=True, eq=False)
class Kind[R]:
    op: str  # as in /v1/take
    parse: Callable[[wire.JSON, Mapping[str, str]], R]  # reads a result and its headers
    # The most batches in flight. A stalled node holds corrections long after the client has left it, and later ones
    # must not wait behind those.
    in_flight: int = MAX_UNBATCHED
    timeouts: int = 1  # how many of the client's timeouts a call may take
    persistent: bool = False  # usage would be lost without the call, so it outlasts a failover and its caller
    repeatable: bool = False  # sending the call twice does no harm
    headers: bool = True  # the node adds the rate limit headers and the local rule to each result


TAKE = Kind("take", wire.decision, in_flight=4)
# For the storages of `limits`, which read a few fields of the JSON, and write their own headers.
BARE_TAKE: Kind[wire.JSON] = Kind("take", lambda result, _: result, TAKE.in_flight, headers=False)
REFUND = Kind("refund", wire.decision, timeouts=10, persistent=True)
CHARGE = Kind("charge", wire.decision, timeouts=10, persistent=True)
PEEK = Kind("peek", wire.state, repeatable=True)
