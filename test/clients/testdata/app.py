"""The limiters for Python. ../doc.go describes the requests. Arguments: the own address, then those of the nodes."""
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from limits import parse, storage, strategies
from redis import RedisError

own, *nodes = sys.argv[1:]
stores = {
    "redis": [storage.storage_from_string(f"redis://{node}") for node in nodes],
    "cluster": [storage.storage_from_string(f"redis+cluster://{node}") for node in nodes],
}
libraries = {
    "limits-fixed": [strategies.FixedWindowRateLimiter(store) for store in stores["redis"]],
    "limits-moving": [strategies.MovingWindowRateLimiter(store) for store in stores["redis"]],
    "limits-cluster": [strategies.FixedWindowRateLimiter(store) for store in stores["cluster"]],
}


class Handler(BaseHTTPRequestHandler):
    def target(self):
        _, library, node, seconds = self.path.split("/")
        return libraries[library][int(node)], parse(f"2 per {seconds} seconds"), self.headers["X-User"]

    def do_GET(self):
        limiter, limit, user = self.target()
        try:
            allowed = limiter.hit(limit, user)
            reset, remaining = limiter.get_window_stats(limit, user)
        except RedisError as error:
            self.send_error(500, str(error))
            return
        self.send_response_only(200 if allowed else 429)
        self.send_header("X-RateLimit-Remaining", remaining)
        self.send_header("Retry-After", int(reset - time.time()))
        self.end_headers()

    def do_DELETE(self):
        limiter, limit, user = self.target()
        limiter.clear(limit, user)
        self.send_response_only(200)
        self.end_headers()


host, port = own.split(":")
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
