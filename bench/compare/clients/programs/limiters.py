"""Connects to Jatah or Redis, for a limit of 100 a minute."""
import pathlib
from collections.abc import Callable
from functools import partial

import redis
import redis.asyncio

TIMEOUT = 10  # seconds; a busy machine must not fail a call


def redis_take(address, asynchronous):
    """Returns a function of a key that runs limit.lua."""
    host, port = address.split(":")
    library = redis.asyncio if asynchronous else redis
    client = library.Redis(host=host, port=int(port), socket_timeout=TIMEOUT)
    script = client.register_script(pathlib.Path(__file__).with_name("limit.lua").read_text())
    return lambda key: script([key], [600, 100])


def limits_hit(peer: str, address: str, asynchronous: bool, strategy: str) -> Callable[[str], object]:
    """Returns a function of a key that makes a hit of the library limits."""
    import jatah.limits
    import limits.aio.strategies

    options = {"timeout": TIMEOUT} if peer == "jatah" else {"implementation": "redispy"} if asynchronous else {}
    uri = f"{'async+' * asynchronous}{peer.lower()}://{address}"
    storage = limits.storage.storage_from_string(uri, key_prefix=strategy, **options)
    limiter = (limits.aio if asynchronous else limits).strategies.STRATEGIES[strategy](storage)
    return partial(limiter.hit, limits.parse("100/minute"))
