"""A stream on an asyncio transport. aiohttp hands over an upgraded connection only as a WebSocket."""

import asyncio
import ssl
from collections.abc import Mapping
from typing import cast

from yarl import URL

from . import _streams
from ._cluster import Node
from ._connection import readable


class Stream(_streams.Stream, asyncio.Protocol):
    _transport: asyncio.Transport

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__()
        self._loop = loop
        self._lost: OSError | None = None
        self._arrival: asyncio.Future[None] | None = None

    async def open(self, node: Node, ip: str, tls: ssl.SSLContext | None, headers: Mapping[str, str]) -> None:
        """Connect and upgrade, or raise OSError."""
        url = URL(node.url + _streams.PATH)
        fields = {"Host": url.raw_authority, **headers, **_streams.UPGRADE}
        lines = [f"GET {url.raw_path} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items()), "", ""]
        await self._loop.create_connection(
            lambda: self, ip, node.port, ssl=tls, server_hostname=node.host if tls else None
        )
        try:
            self._transport.write("\r\n".join(lines).encode())
            while b"\r\n\r\n" not in self.received:
                await self._receive()
            head, _, self.received = self.received.partition(b"\r\n\r\n")
            if not head.startswith(b"HTTP/1.1 101") or not await self._read():
                raise ConnectionError("the upgrade was refused")
        except BaseException:
            self.close()
            raise

    async def exchange(self, batch: bytes) -> bytes:
        """Return the answer, which is empty if the node has not acted on the batch. After OSError, it may have."""
        self._transport.write(_streams.frame(batch))
        return await self._read()

    def is_quiet(self) -> bool:
        if self._lost or self._transport.is_closing():
            return False
        sock = self._transport.get_extra_info("socket")  # under TLS, it closes some turns before the transport
        return sock is not None and sock.fileno() >= 0 and not readable(sock, 0)

    def close(self) -> None:
        if not self._lost:
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self.received += data
        self._wake()

    def connection_lost(self, exc: Exception | None) -> None:
        self._lost = ConnectionResetError(str(exc or "the stream was closed"))
        self._wake()

    def _wake(self) -> None:
        if self._arrival and not self._arrival.done():
            self._arrival.set_result(None)

    async def _receive(self) -> None:
        if self._lost:
            raise self._lost
        self._arrival = self._loop.create_future()
        await self._arrival

    async def _read(self) -> bytes:
        while (content := _streams.pop_frame(self.received)) is None:
            await self._receive()
        return content
