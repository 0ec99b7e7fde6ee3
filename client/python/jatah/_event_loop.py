"""The tasks and deadlines of a client in one event loop."""

import asyncio
import contextvars
from collections.abc import Callable, Coroutine
from time import monotonic
from types import TracebackType
from typing import Any

from ._clock import Clock


class Scheduler:
    """Runs the client's own tasks, which no caller can cancel, and checks all deadlines with one timer."""

    def __init__(self, timeout: float) -> None:
        self.loop = asyncio.get_running_loop()
        self.timeout = timeout
        self.clock = Clock(timeout)
        self.checks: set[Callable[[float], None]] = set()  # called with the clock's time at each tick
        self._tasks: set[asyncio.Task[Any]] = set()

    def spawn[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        # A batch serves many callers, so it must not inherit the trace or other context of the first.
        # create_task would use the loop's task factory, and Sentry's reports even the errors that a caller handles.
        task = contextvars.Context().run(lambda: asyncio.Task(work, loop=self.loop))
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        if self.clock.due is None:
            self._start_timer()
        return task

    async def drain(self) -> None:
        while self._tasks:
            await asyncio.wait(self._tasks)

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()  # or asyncio would log the error of a call whose caller has left

    def _start_timer(self) -> None:
        self.clock.due = monotonic() + self.clock.tick
        self.loop.call_later(self.clock.tick, self._tick, context=contextvars.Context())

    def _tick(self) -> None:
        now = self.clock.now()
        self.clock.due = None
        if self._tasks:
            self._start_timer()
        for check in list(self.checks):
            check(now)


class Deadline:
    """Ends a block with TimeoutError when the Clock reaches `end`, which may change. For the Scheduler's tasks only."""

    def __init__(self, scheduler: Scheduler, end: float) -> None:
        self.end = end
        self._scheduler = scheduler
        self._task = asyncio.current_task()
        self._expired = False

    def __enter__(self) -> None:
        self._scheduler.checks.add(self._check)

    def __exit__(self, kind: type[BaseException] | None, error: object, traceback: TracebackType | None) -> None:
        self._scheduler.checks.discard(self._check)
        if self._expired and kind is asyncio.CancelledError:
            raise TimeoutError from None

    def _check(self, now: float) -> None:
        if now >= self.end and self._task is not None:
            self._expired = True
            self._task.cancel()
