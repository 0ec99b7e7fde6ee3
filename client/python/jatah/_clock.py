import time
from collections.abc import Callable
from time import monotonic


class Clock:
    """Measures deadlines in seconds, without the time during which the caller's event loop was blocked.

    A handler that blocks the loop of asyncio or gevent for two seconds keeps the client from reading a response that
    came in a millisecond. That must not look like a timeout. So the client sleeps for at most a tick at a time, and
    when it wakes much too late, the clock skips the difference.
    """

    def __init__(self, timeout: float) -> None:
        self.tick = min(0.05, timeout / 10)
        self.due: float | None = None  # when the timer of an asyncio loop should fire next, by time.monotonic
        self._skipped = 0.0
        self._skipped_until = 0.0  # many sleepers notice the same delay, which must count once

    def now(self) -> float:
        if self.due is not None:
            self.woke(self.due)
        return monotonic() - self._skipped

    def woke(self, due: float) -> None:
        """Note the end of a sleep that should have ended by `due`."""
        now = monotonic()
        late = now - max(due, self._skipped_until)
        if late > self.tick:
            self._skipped_until = now
            self._skipped += late

    def sleep(self, seconds: float) -> None:
        due = monotonic() + seconds
        time.sleep(seconds)  # looked up now, because gevent replaces it
        self.woke(due)

    def wait(self, ready: Callable[[float], bool], end: float) -> bool:
        """Call `ready`, which blocks for at most the given seconds, until it is true or the clock reaches `end`."""
        while True:
            step = max(0.0, min(self.tick, end - self.now()))
            due = monotonic() + step
            done = ready(step)
            self.woke(due)
            if done or step == 0:
                return done
