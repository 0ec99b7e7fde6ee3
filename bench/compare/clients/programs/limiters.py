"""Connects to Jatah or Redis, for a limit of 100 a minute."""
import pathlib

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
