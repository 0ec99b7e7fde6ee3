"""Usage: caller.py sync|async jatah|Redis ADDRESS [STRATEGY]

With a strategy of the library limits, it calls that library, and ADDRESS may list several servers.
Each line of input is a turn: "CALLERS MILLISECONDS". The answer is "CPU_MICROSECONDS CALLS".
"""
import asyncio
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import jatah

from limiters import TIMEOUT, limits_hit, redis_take

style, peer, address, *strategy = sys.argv[1:]
if strategy:
    take = limits_hit(peer, address, style == "async", *strategy)
elif peer == "Redis":
    take = redis_take(address, style == "async")
else:
    client = (jatah.AsyncClient if style == "async" else jatah.Client)(address, timeout=TIMEOUT)

    def take(key):
        return client.take("api", key)


def any_user():
    return f"user:{random.randrange(100_000)}"


def in_thread(end):
    calls = 0
    while calls == 0 or time.monotonic() < end:
        take(any_user())
        calls += 1
    return calls


async def in_task(end):
    calls = 0
    while calls == 0 or time.monotonic() < end:
        await take(any_user())
        calls += 1
    return calls


async def in_tasks(callers, end):
    return await asyncio.gather(*(in_task(end) for _ in range(callers)))


loop = asyncio.new_event_loop()
threads = ThreadPoolExecutor(64)
for line in sys.stdin:
    callers, milliseconds = map(int, line.split())
    used, end = time.process_time(), time.monotonic() + milliseconds / 1000
    if style == "async":
        calls = sum(loop.run_until_complete(in_tasks(callers, end)))
    else:
        calls = sum(threads.map(in_thread, [end] * callers))
    print((time.process_time() - used) * 1e6, calls, flush=True)
