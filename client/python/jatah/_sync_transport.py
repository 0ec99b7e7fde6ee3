"""Performs steps with http.client, which reads no proxy from the environment and follows no redirect."""

import http.client
import select
import socket
import ssl
import threading
import time
from collections import deque
from functools import partial
from typing import Any, cast

from ._clock import Clock
from ._cluster import IDLE, MAX_UNBATCHED, Cluster, Failure, Lookup, Node, Request, Response, Steps, T
from ._failures import out_of_descriptors, rejects_tls
from ._lookup import resolve


def readable(sock: socket.socket, seconds: float) -> bool:
    if not hasattr(select, "poll"):  # Windows. Elsewhere select fails for descriptors above 1023.
        return bool(select.select([sock], [], [], seconds)[0])
    poll = select.poll()
    poll.register(sock, select.POLLIN)
    return bool(poll.poll(seconds * 1000))


class TimedResponse(http.client.HTTPResponse):
    """Waits for its first byte by the Clock, until `end`. Only then does the socket's own timeout apply."""

    def __init__(self, sock: socket.socket, method: str, clock: Clock, end: float) -> None:
        super().__init__(sock, method=method)
        self._sock, self._clock, self._end = sock, clock, end

    def begin(self) -> None:
        if not self._clock.wait(self._has_begun, self._end):
            raise TimeoutError("timed out")
        super().begin()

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


class Transport:
    """The connections of one process. It is safe with threads."""

    def __init__(self, cluster: Cluster, clock: Clock) -> None:
        self._cluster = cluster
        self._clock = clock
        self._slots = threading.Semaphore(MAX_UNBATCHED)
        self._lock = threading.Lock()
        self._idle: dict[tuple[Node, str], deque[tuple[float, Connection]]] = {}  # oldest first

    def run(self, steps: Steps[T]) -> T:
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
            return self._exchange(request, end)
        # The node keeps half of the time, or a busy client would take it for stalled.
        if not self._clock.wait(lambda step: self._slots.acquire(timeout=step), end - request.seconds / 2):
            return Failure("all connections are busy", sent=False, busy=True)
        try:
            return self._exchange(request, end)
        finally:
            self._slots.release()

    def _exchange(self, request: Request, end: float) -> Response | Failure:
        node, call, address = request.node, request.call, (request.node, request.ip)
        try:
            connection = self._reuse(address) or self._connect(request)
        except OSError as error:
            return Failure(repr(error), sent=False, busy=out_of_descriptors(error), mismatch=rejects_tls(error))
        sent = keep = False
        try:
            connection.write(call.method, node.prefix + call.path, call.body, self._cluster.headers)
            sent = True  # a node applies nothing of an incomplete request
            connection.response_class = cast(Any, partial(TimedResponse, clock=self._clock, end=end))
            with connection.getresponse() as raw:
                headers = {name.lower(): value for name, value in raw.getheaders()}
                response = Response(raw.status, headers, raw.read(), self._cluster.leaves(headers))
            keep = connection.sock is not None and not response.leave
        except (OSError, http.client.HTTPException) as error:
            not_http = type(error) is http.client.BadStatusLine  # its subclass is a hang-up
            return Failure(repr(error), sent, mismatch=not_http or rejects_tls(error))
        finally:
            if not keep:
                connection.close()
        with self._lock:
            if keep:
                self._idle.setdefault(address, deque()).append((time.monotonic(), connection))
            elif response.leave:
                for _, other in self._idle.pop(address, ()):
                    other.close()
        return response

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
                sock = self._cluster.tls().wrap_socket(sock, server_hostname=node.host)
        except BaseException:
            sock.close()
            raise
        finally:
            self._clock.woke(due)
        sock.settimeout(self._cluster.timeout)  # for a node that stalls in the middle of a message
        return Connection(node, sock)
