"""Ties a reservation to the body of a streamed response, however the framework ends that."""

import asyncio
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from typing import Any, Generic

from ._cluster import T
from ._event_loop import Scheduler
from ._types import DeadlineError, Error, InvalidError


class Source(Generic[T]):
    """The chunks of a stream. It outlives the Stream, in order to close them and settle the reservation."""

    def __init__(
        self, chunks: AsyncIterator[T], scheduler: Scheduler, settle: Callable[[], Awaitable[None]], expires: float
    ) -> None:
        self._chunks = chunks
        self._scheduler = scheduler
        self._settle = settle
        self._reading = False
        self._reader: asyncio.Task[Any] | None = None  # the task that has read last
        self._error: Error | None = None  # why the stream was cut short
        self._closing: asyncio.Task[None] | None = None
        self._timer = scheduler.loop.call_at(expires, self._expire)

    async def read(self) -> T:
        self._watch(asyncio.current_task())
        self._reading = True
        try:
            if self._error:
                raise self._error
            if self._closing:
                raise StopAsyncIteration
            return await anext(self._chunks)
        except BaseException:
            await asyncio.shield(self.close())
            raise
        finally:
            self._reading = False

    def close(self) -> "asyncio.Task[None]":
        """Use a task of the client, because after a hang-up Starlette cancels every `await` of the request's task."""
        if self._closing is None:
            self._timer.cancel()
            self._watch(None)
            self._closing = self._scheduler.spawn(self._close())
        return self._closing

    def close_soon(self) -> None:
        """The garbage collector calls this, in any thread."""
        with suppress(RuntimeError):  # the loop is closed
            self._scheduler.loop.call_soon_threadsafe(self.close)

    def _watch(self, reader: "asyncio.Task[Any] | None") -> None:
        """If the caller hangs up during a write, Starlette ends the reading task, and does not close the stream."""
        if reader is not self._reader:
            if self._reader:
                self._reader.remove_done_callback(self._reader_ended)
            if reader:
                reader.add_done_callback(self._reader_ended)
            self._reader = reader

    def _reader_ended(self, reader: "asyncio.Task[Any]") -> None:
        # A task that returns something, as that of asyncio.wait_for does, has only fetched a chunk for another.
        fetched = not reader.cancelled() and reader.exception() is None and reader.result() is not None
        if reader is self._reader and not fetched:
            self._cut_short(InvalidError("the stream has ended with the task that read it"))

    def _expire(self) -> None:
        self._cut_short(DeadlineError("the stream has outlasted its reservation: raise ttl"))

    def _cut_short(self, error: Error) -> None:
        self._error = error
        if not self._reading:  # a running generator cannot be closed, so the next read does it
            self.close()

    async def _close(self) -> None:
        try:
            if hasattr(self._chunks, "aclose"):
                await self._chunks.aclose()  # first, because it may still update the cost
        finally:
            await self._settle()


class Stream(Generic[T]):
    """What a framework iterates. If that drops it without ever reading it, the reservation is settled too."""

    def __init__(self, source: Source[T]) -> None:
        self._source = source
        weakref.finalize(self, source.close_soon)

    def __aiter__(self) -> "Stream[T]":
        return self

    async def __anext__(self) -> T:
        return await self._source.read()

    async def aclose(self) -> None:
        await asyncio.shield(self._source.close())
