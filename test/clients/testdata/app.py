"""The limiters for Python. ../doc.go describes the requests. Arguments: the own address, then those of the nodes."""
import sys
import time
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from django.conf import settings
from django.core.cache import caches
from limits import parse, storage, strategies
from redis import Redis, RedisError

LIMIT = 2
own, *nodes = sys.argv[1:]
settings.configure(CACHES={
    node: {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://{node}/1"} for node in nodes
})


# The method take of each limiter returns: allowed, the requests that remain, and the seconds until the window ends.
class Limits:
    def __init__(self, strategy, url):
        self.store = storage.storage_from_string(url)  # the strategy keeps only a weak reference
        self.limiter = strategy(self.store)

    def take(self, user, seconds):
        limit = parse(f"{LIMIT} per {seconds} seconds")
        allowed = self.limiter.hit(limit, user)
        reset, remaining = self.limiter.get_window_stats(limit, user)
        return allowed, remaining, int(reset - time.time())

    def reset(self, user, seconds):
        self.limiter.clear(parse(f"{LIMIT} per {seconds} seconds"), user)


class Pipeline:
    """Two counters. By default, redis-py sends a pipeline as a transaction."""

    def __init__(self, node):
        self.redis = Redis.from_url(f"redis://{node}")

    def take(self, user, seconds):
        pipe = self.redis.pipeline()
        for key in f"{user}:a", f"{user}:b":
            pipe.incr(key).expire(key, seconds, nx=True)
        a, _, b, _, left = pipe.ttl(f"{user}:a").execute()
        count = max(a, b)
        return count <= LIMIT, max(LIMIT - count, 0), left

    def reset(self, user, seconds):
        self.redis.delete(f"{user}:a", f"{user}:b")


class Django:
    """A counter in Django's cache, on database 1."""

    def __init__(self, node):
        self.cache = caches[node]

    def take(self, user, seconds):
        self.cache.add(user, 0, seconds)
        try:
            count = self.cache.incr(user)
        except ValueError:  # the window has just ended
            return self.take(user, seconds)
        return count <= LIMIT, max(LIMIT - count, 0), self.cache.ttl(user)

    def reset(self, user, seconds):
        self.cache.clear()  # FLUSHDB


libraries = {
    "limits-fixed": lambda node: Limits(strategies.FixedWindowRateLimiter, f"redis://{node}"),
    "limits-moving": lambda node: Limits(strategies.MovingWindowRateLimiter, f"redis://{node}"),
    "redis-py-pipeline": Pipeline,
    "django": Django,
}


@cache
def limiter_of(library, node):
    return libraries[library](nodes[int(node)])


class Handler(BaseHTTPRequestHandler):
    def target(self):
        _, library, node, seconds = self.path.split("/")
        return limiter_of(library, node), self.headers["X-User"], int(seconds)

    def do_GET(self):
        try:
            limiter, user, seconds = self.target()
            allowed, remaining, left = limiter.take(user, seconds)
        except RedisError as error:
            self.send_error(500, str(error))
            return
        self.send_response_only(200 if allowed else 429)
        self.send_header("X-RateLimit-Remaining", remaining)
        self.send_header("Retry-After", left)
        self.end_headers()

    def do_DELETE(self):
        limiter, user, seconds = self.target()
        limiter.reset(user, seconds)
        self.send_response_only(200)
        self.end_headers()


host, port = own.split(":")
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
