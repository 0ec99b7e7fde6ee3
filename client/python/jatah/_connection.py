"""A blocking connection of http.client, whose waits follow the Clock."""

import http.client
import select
import socket
import ssl
from contextlib import suppress
from functools import partial
from typing import Any, cast

from ._clock import Clock
from ._cluster import Node, Wait


def readable(sock: socket.socket, seconds: float) -> bool:
    if not hasattr(select, "poll"):  # Windows. Elsewhere select fails for descriptors above 1023.
        return bool(select.select([sock], [], [], seconds)[0])
    poll = select.poll()
    poll.register(sock, select.POLLIN)
    return bool(poll.poll(seconds * 1000))


def start_tls(context: ssl.SSLContext, sock: socket.socket, host: str) -> ssl.SSLSocket:
    """With `gunicorn --preload`, the context may be older than gevent's patches, which break its wrap_socket."""
    predates_gevent = type(context).__module__ == "ssl" and ssl.SSLSocket.__module__ == "gevent.ssl"
    if not predates_gevent:
        return context.wrap_socket(sock, server_hostname=host)
    secure: ssl.SSLSocket = cast(Any, ssl.SSLSocket)(sock, server_hostname=host, _context=context)  # as gevent's does
    return secure


def hang_up(sock: socket.socket) -> None:
    """Close the sending direction. That needs a plain copy of the socket, because TLS would close both."""
    with suppress(OSError), socket.fromfd(sock.fileno(), sock.family, sock.type) as plain:
        plain.shutdown(socket.SHUT_WR)


class TimedResponse(http.client.HTTPResponse):
    """Waits for its first byte by the Clock, until `end`. Only then does the socket's own timeout apply."""

    def __init__(self, sock: socket.socket, method: str, clock: Clock, end: float, wait: Wait | None) -> None:
        super().__init__(sock, method=method)
        self._sock, self._clock, self._end, self._wait = sock, clock, end, wait
        self._has_hung_up = False

    def begin(self) -> None:
        if not self._clock.wait(self._has_begun_or_hangs_up, self._end):
            raise TimeoutError("timed out")
        if self._has_hung_up:
            self.wait(min(self._end, self._clock.now() + (self._sock.gettimeout() or 0)))
        super().begin()

    def wait(self, end: float) -> None:
        if not self._clock.wait(self._has_begun, end):
            raise TimeoutError("timed out")

    def _has_begun_or_hangs_up(self, seconds: float) -> bool:
        if self._wait and self._wait.given_up():
            hang_up(self._sock)
            self._has_hung_up = True
        return self._has_hung_up or self._has_begun(seconds)

    def _has_begun(self, seconds: float) -> bool:
        if not readable(self._sock, seconds):
            return False
        if not isinstance(self._sock, ssl.SSLSocket):
            return True
        timeout = self._sock.gettimeout()
        self._sock.settimeout(0)
        try:
            self.fp.peek(1)
        except ssl.SSLWantReadError:  # TLS has messages of its own, such as the session tickets of a new connection
            return False
        finally:
            self._sock.settimeout(timeout)
        return True


class Connection(http.client.HTTPConnection):
    """Sends a request in one write. http.client would make two, which costs a system call and a packet more."""

    def __init__(self, node: Node, sock: socket.socket) -> None:
        super().__init__(node.host, node.port)
        self.sock = sock
        self._unsent: list[bytes] = []

    def send(self, data: Any) -> None:
        self._unsent.append(data)

    def write(self, method: str, path: str, body: bytes | None, headers: dict[str, str]) -> None:
        self.putrequest(method, path, skip_accept_encoding=True)
        for name, value in headers.items():
            self.putheader(name, value)
        self.putheader("Content-Length", str(len(body or b"")))
        self.endheaders()
        self.sock.sendall(b"".join(self._unsent) + (body or b""))
        self._unsent.clear()

    def read(self, clock: Clock, end: float, wait: Wait | None = None) -> TimedResponse:
        self.response_class = cast(Any, partial(TimedResponse, clock=clock, end=end, wait=wait))
        return cast(TimedResponse, self.getresponse())
