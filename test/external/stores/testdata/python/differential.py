"""Usage: differential.py NODE,NODE TOKEN REDIS SEED

Makes the same random calls of `limits` on Jatah and on Redis, and fails if an answer differs.

The two cannot be called at the same instant. So a step is unclear if one of the key's hits may have expired during it,
and both then forget the key.
"""

import asyncio
import inspect
import random
import sys
import time
from collections import Counter, defaultdict

import limits
import limits.aio.strategies
from limits.storage import storage_from_string

import jatah.limits  # noqa: F401

STEPS, RUNS = 400, 3
MARGIN = 0.005  # seconds
ITEMS = [limits.parse(text) for text in ("1/second", "3/2second", "8/3second", "5/hour", "20/day", "0/minute")]
KEYS = ["10.0.0.1", "a/b c", "é" * 700]
CALLS = {"hit": 55, "test": 15, "get_window_stats": 26, "clear": 4}  # with their weights


async def call_both(limiters, name, *args, **options):
    results = [getattr(limiter, name)(*args, **options) for limiter in limiters]
    return [await result if inspect.isawaitable(result) else result for result in results]


def random_cost(rng, strategy, name, item):
    # On Redis, a hit of cost 0 begins the window of a sliding counter, and fails in the script of an empty log.
    may_be_free = item.amount and (name == "test" or strategy != "sliding-window-counter")
    return rng.choice([1, 1, 1, 1, 2, 3, 9, 0 if may_be_free else 1])


def same_stats(got, want, item, slack):
    unused = want.remaining == item.amount  # on Redis, a hit of cost 0 has begun the window
    return got.remaining == want.remaining and (unused or abs(got.reset_time - want.reset_time) <= slack)


async def run(strategy, seed, replicas, redis, tally):
    rng = random.Random(seed)
    expiries = defaultdict(list)  # the earliest and the latest time at which each hit expires
    # After its first window, the sliding counter of Redis is an estimate, which Jatah does not repeat.
    items = [item for item in ITEMS if strategy != "sliding-window-counter" or item.get_expiry() >= 3600]
    rounding = 0.5 if strategy == "fixed-window" else 0  # Redis gives that window's end in seconds
    for step in range(STEPS):
        await asyncio.sleep(rng.expovariate(100))
        item, key, both = rng.choice(items), f"{seed}/{rng.choice(KEYS)}", [rng.choice(replicas), redis]
        [name] = rng.choices(list(CALLS), CALLS.values())
        options = {"cost": random_cost(rng, strategy, name, item)} if name in ("hit", "test") else {}
        began = time.time()
        got, want = await call_both(both, name, item, key, **options)
        ended = time.time()

        pending = expiries[item, key] = [span for span in expiries[item, key] if span[1] > began - MARGIN]
        if name == "hit":
            pending.append((began + item.get_expiry(), ended + item.get_expiry()))
        slack = rounding + MARGIN + ended - began + max((latest - earliest for earliest, latest in pending), default=0)
        if any(earliest < ended + MARGIN for earliest, _ in pending):
            outcome = "unclear"
        elif same_stats(got, want, item, slack) if name == "get_window_stats" else got == want:
            tally["denied" if name == "hit" and not want else "same"] += 1
            continue
        else:
            outcome = "different"
            print(f"seed {seed}, step {step}: {name} {options} under {item}: {got} on Jatah, {want} on Redis")
        tally[outcome] += 1
        pending.clear()
        await call_both(both, "clear", item, key)


async def compare(nodes, token, redis, first_seed):
    passed = True
    for strategy, synchronous in limits.strategies.STRATEGIES.items():
        for scheme, kind in ("jatah", synchronous), ("async+jatah", limits.aio.strategies.STRATEGIES[strategy]):
            uris = [f"{scheme}://:{token}@{node}" for node in nodes.split(",")]
            replicas = [kind(storage_from_string(uri, timeout=30)) for uri in uris]
            theirs, tally = synchronous(storage_from_string(f"redis://{redis}")), Counter()
            seeds = [f"{strategy}/{scheme}/{int(first_seed) + i}" for i in range(RUNS)]
            await asyncio.gather(*(run(strategy, seed, replicas, theirs, tally) for seed in seeds))
            print(strategy, scheme, dict(tally))
            proves_enough = tally["denied"] and tally["unclear"] < STEPS * RUNS / 2
            passed = passed and proves_enough and not tally["different"]
    return passed


sys.exit(0 if asyncio.run(compare(*sys.argv[1:])) else 1)
