"""Performs steps with http.client, which reads no proxy from the environment and follows no redirect."""

import http.client
import socket
import threading
import time
from collections import deque
from typing import Any, cast

from ._clock import Clock
from ._cluster import IDLE, MAX_UNBATCHED, Cluster, Failure, Lookup, Node, Request, Response, Steps
from ._connection import Connection, readable, start_tls
from ._failures import out_of_descriptors, rejects_tls
from ._lookup import resolve
from ._streams import OFFER, Streams
from ._sync_stream import Stream, upgrade


class Transport:
    """The connections of one process. It is safe with threads."""

    def __init__(self, cluster: Cluster, clock: Clock) -> None:
        self._cluster = cluster
        self._clock = clock
        self._slots = threading.Semaphore(MAX_UNBATCHED)
        self._lock = threading.Lock()
        self._idle: dict[tuple[Node, str], deque[tuple[float, Connection]]] = {}  # oldest first
        self._streams: dict[tuple[Node, str], Streams[Stream]] = {}

    def run[T](self, steps: Steps[T]) -> T:
        result: Any = None
        while True:
            try:
                step = steps.send(result)
            except StopIteration as stop:
                return cast(T, stop.value)
            if isinstance(step, Request):
                result = self._send(step)
            elif isinstance(step, Lookup):
                result = self._resolve(step.node)
            else:
                self._clock.sleep(step)

    def close_idle(self, seconds: float = 0.0) -> None:
        """Close the connections that have been idle for at least that long."""
        before = time.monotonic() - seconds
        with self._lock:
            for address, idle in list(self._idle.items()):
                while idle and idle[0][0] <= before:
                    idle.popleft()[1].close()
                if not idle:
                    del self._idle[address]
            for address, streams in list(self._streams.items()):
                if streams.offered_at <= before:  # IDLE exceeds the lifetime of a stream
                    self._streams.pop(address).close()

    def _resolve(self, node: Node) -> list[str] | Failure:
        """A lookup cannot be interrupted. Its time is forgiven if there is an address to try, even an earlier one."""
        began = time.monotonic()
        found = resolve(node)
        if node.failed_at or not isinstance(found, Failure):
            self._clock.woke(began)
        return found

    def _send(self, request: Request) -> Response | Failure:
        end = self._clock.now() + request.seconds
        if request.call.batch:
            return self._send_on_stream(request, end) or self._exchange(request, end)
        if request.call.wait:
            return self._exchange(request, end)
        # The node keeps half of the time, or a busy client would take it for stalled.
        if not self._clock.wait(lambda step: self._slots.acquire(timeout=step), end - request.seconds / 2):
            return Failure("all connections are busy", sent=False, busy=True)
        try:
            return self._exchange(request, end)
        finally:
            self._slots.release()

    def _send_on_stream(self, request: Request, end: float) -> Response | Failure | None:
        """Return None if the batch must go by POST."""
        streams = self._streams.get((request.node, request.ip))
        if not streams or not (stream := streams.get()):
            return None
        sent, answer = False, b""
        try:
            stream.write(request.call.body or b"")
            sent = True  # a node applies nothing of an incomplete frame
            answer = stream.read(end)
        except OSError as error:
            if sent or isinstance(error, TimeoutError):
                return Failure(repr(error), sent)
        finally:
            response = streams.finish(stream, answer)
        return response

    def _exchange(self, request: Request, end: float) -> Response | Failure:
        node, call, address = request.node, request.call, (request.node, request.ip)
        try:
            connection = self._reuse(address) or self._connect(request)
        except OSError as error:
            busy, timed_out = out_of_descriptors(error), isinstance(error, TimeoutError)
            return Failure(repr(error), sent=False, busy=busy, mismatch=rejects_tls(error), timed_out=timed_out)
        sent = keep = False
        try:
            connection.write(call.method, node.prefix + call.path, call.body, self._cluster.headers)
            sent = True  # a node applies nothing of an incomplete request
            with connection.read(self._clock, end, call.wait) as raw:
                headers = {name.lower(): value for name, value in raw.getheaders()}
                response = Response(raw.status, headers, raw.read(), self._cluster.leaves(headers))
            keep = connection.sock is not None and not response.leave and not call.given_up
        except (OSError, http.client.HTTPException) as error:
            not_http = type(error) is http.client.BadStatusLine  # its subclass is a hang-up
            return Failure(repr(error), sent, mismatch=not_http or rejects_tls(error))
        finally:
            if not keep:
                connection.close()
        if keep and OFFER in headers and self._upgrade(connection, address, end):
            return response
        with self._lock:
            if keep:
                self._idle.setdefault(address, deque()).append((time.monotonic(), connection))
            elif response.leave:
                for _, other in self._idle.pop(address, ()):
                    other.close()
                if streams := self._streams.pop(address, None):
                    streams.close()
        return response

    def _upgrade(self, connection: Connection, address: tuple[Node, str], end: float) -> bool:
        """Answer the offer of a stream, and report whether that has used up the connection.

        The client has no thread for this, so the batch that has brought the offer lends a part of its spare time.
        """
        seconds = (end - self._clock.now()) / 4
        with self._lock:
            streams = self._streams.setdefault(address, Streams())
            if seconds <= 0 or not streams.accept_offer():
                return False
        stream = None
        try:
            stream = upgrade(connection, address[0], self._cluster.headers, self._clock, seconds)
        finally:
            streams.opened(stream)
        return True

    def _reuse(self, address: tuple[Node, str]) -> Connection | None:
        while True:
            with self._lock:
                if not (idle := self._idle.get(address)):
                    return None
                since, connection = idle.pop()
            # An idle connection is readable only if the node has closed it, which http.client would notice too late.
            if time.monotonic() - since < IDLE and not readable(connection.sock, 0):
                return connection
            connection.close()

    def _connect(self, request: Request) -> Connection:
        self.close_idle(IDLE)
        node = request.node
        due = time.monotonic() + request.connect_seconds
        # create_connection would look the address up again, which gevent does in the application's thread pool.
        sock = socket.socket(socket.AF_INET6 if ":" in request.ip else socket.AF_INET)
        try:
            sock.settimeout(request.connect_seconds)
            sock.connect((request.ip, node.port))
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if node.secure:
                sock = start_tls(self._cluster.tls(), sock, node.host)
        except BaseException:
            sock.close()
            raise
        finally:
            self._clock.woke(due)
        sock.settimeout(self._cluster.timeout)  # for a node that stalls in the middle of a message
        return Connection(node, sock)
