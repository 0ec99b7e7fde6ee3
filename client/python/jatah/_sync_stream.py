"""A stream on a connection of http.client."""

import http.client
from collections.abc import Mapping
from contextlib import suppress

from . import _streams
from ._clock import Clock
from ._cluster import Node
from ._connection import Connection, TimedResponse, readable

READ_SIZE = 64 * 1024  # more than a record of TLS, whose rest `readable` would not see


class Stream(_streams.Stream):
    def __init__(self, connection: Connection, upgraded: TimedResponse) -> None:
        super().__init__()
        self._connection = connection
        self._upgraded = upgraded  # its buffer may hold the first frame

    def write(self, batch: bytes) -> None:
        self._connection.sock.sendall(_streams.frame(batch))

    def read(self, end: float) -> bytes:
        """Return the content of the next frame, which must begin by `end`."""
        self._upgraded.wait(end)
        return self.read_now()

    def read_now(self) -> bytes:
        """Like read, but only with the socket's own timeout."""
        while (content := _streams.pop_frame(self.received)) is None:
            if not (data := self._upgraded.fp.read1(READ_SIZE)):
                raise ConnectionResetError("the stream was closed")
            self.received += data
        return content

    def is_quiet(self) -> bool:
        return not readable(self._connection.sock, 0)

    def close(self) -> None:
        self._connection.close()  # and its response


def upgrade(
    connection: Connection, node: Node, headers: Mapping[str, str], clock: Clock, seconds: float
) -> Stream | None:
    """Turn an idle connection into a stream, or close it."""
    sock, timeout = connection.sock, connection.sock.gettimeout()
    opened = None
    try:
        with suppress(OSError, http.client.HTTPException):
            sock.settimeout(seconds)
            connection.write("GET", node.prefix + _streams.PATH, None, {**headers, **_streams.UPGRADE})
            response = connection.read(clock, clock.now() + seconds)
            stream = Stream(connection, response)
            if response.status == http.client.SWITCHING_PROTOCOLS and not response.will_close and stream.read_now():
                sock.settimeout(timeout)
                opened = stream
            else:
                response.close()
    finally:
        if opened is None:
            connection.close()
    return opened
