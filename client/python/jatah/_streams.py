"""What both clients know of streams, which carry batches without HTTP around each; see the reference of the HTTP API.

A stream is only a shortcut. A batch that finds none, or that the node hands back with an empty frame, goes by POST, so
all errors of connecting, proxies and access are those of a POST.
"""

import math
from abc import ABC, abstractmethod
from collections import deque
from time import monotonic

from ._cluster import Response
from ._kinds import TAKE

PATH = "/v1/stream"
OFFER = "jatah-stream"  # a header of the response to a batch
# TE asks for nothing. The node sees a proxy if that header is gone.
UPGRADE = {"Connection": "Upgrade, TE", "Upgrade": "jatah-batch", "TE": "deflate;q=0"}
HEAD = 4  # bytes of a frame's length
# Seconds of use, so that balancers can move a stream. Some of them cut an upgraded connection after 30.
LIFETIME = 20.0
MAX_OPENS = 4 * TAKE.in_flight  # to one address in a LIFETIME, whatever ends the streams


def frame(content: bytes) -> bytes:
    return len(content).to_bytes(HEAD, "big") + content


def pop_frame(received: bytearray) -> bytes | None:
    """Remove the first frame and return its content, or None if it is not complete yet."""
    end = HEAD + int.from_bytes(received[:HEAD], "big")
    if len(received) < end:
        return None
    content = bytes(received[HEAD:end])
    del received[:end]
    return content


class Stream(ABC):
    """Carries one batch at a time."""

    def __init__(self) -> None:
        self.ends = monotonic() + LIFETIME
        self.received = bytearray()  # not yet taken as a frame

    @abstractmethod
    def is_quiet(self) -> bool:
        """Look at the socket. Otherwise the first take after a crash would be uncertain, although no node got it."""

    @abstractmethod
    def close(self) -> None:
        """Drop the connection without waiting."""


class Streams[S: Stream]:
    """The streams to one IP address. It needs no lock: a race between threads only changes how many are opened."""

    def __init__(self) -> None:
        self.offered_at = -math.inf
        self._idle: deque[S] = deque()
        self._closed = False
        self._opening = False
        self._opens = 0  # since _period_at
        self._period_at = -math.inf

    def get(self) -> S | None:
        while stream := self._pop():
            if monotonic() < stream.ends and not stream.received and stream.is_quiet():
                return stream
            stream.close()
        return None

    def finish(self, stream: S, answer: bytes) -> Response | None:
        """Take a stream back after a batch. Without an answer, the others to that node are not trusted either."""
        if answer:
            self._idle.append(stream)
        else:
            stream.close()  # another thread must never get it, or it could read a late answer as its own
        if self._closed or not answer:
            self._close_idle()
        return Response(200, {}, answer, leave=False) if answer else None

    def accept_offer(self) -> bool:
        """Note that the response to a POST offers a stream. If this returns True, open one and call `opened`.

        The first offer is declined, so that a program that takes once, or rarely, needs no second request.
        """
        now, last = monotonic(), self.offered_at
        self.offered_at = now
        if now - self._period_at >= LIFETIME:
            self._period_at, self._opens = now, 0
        if now - last >= LIFETIME / 2 or self._opening or self._opens >= MAX_OPENS:
            return False
        self._opening = True
        self._opens += 1
        return True

    def opened(self, stream: S | None) -> None:
        """A failure uses up the period's opens, because a proxy that drops the upgrade will do so again."""
        self._opening = False
        if stream is None:
            self._opens = MAX_OPENS
        else:
            self._idle.append(stream)
        if self._closed:
            self._close_idle()

    def close(self) -> None:
        """Close the idle streams now, and the others when they come back."""
        self._closed = True
        self._close_idle()

    def _close_idle(self) -> None:
        while stream := self._pop():
            stream.close()

    def _pop(self) -> S | None:
        try:
            return self._idle.pop()
        except IndexError:
            return None
