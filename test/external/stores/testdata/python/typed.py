"""This file must pass mypy with the installed wheel."""

import limits.aio.strategies
from limits.strategies import MovingWindowRateLimiter

import jatah.limits

MovingWindowRateLimiter(jatah.limits.Storage("jatah://127.0.0.1:1"))
limits.aio.strategies.MovingWindowRateLimiter(jatah.limits.AsyncStorage("async+jatah://127.0.0.1:1"))
