"""The clock by which keys refill, and by which denials and blocks end."""

import time

# A smaller difference between the two clocks may be the noise of reading them.
LEAST_STEP = 0.05

_origin = time.time() - time.monotonic()
_missed = 0.0


def monotonic() -> float:
    """Return time.monotonic plus the seconds that it has missed, because it stops while the machine is suspended.

    Only the wall clock shows those seconds. It is followed forward but never back, so setting it back changes nothing.
    """
    global _missed
    wall, now = time.time(), time.monotonic()  # in this order, a delay in between does not look like a suspension
    missed = wall - now - _origin
    if missed > _missed + LEAST_STEP:
        _missed = missed
    return now + _missed
