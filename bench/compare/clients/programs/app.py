"""Usage: app.py jatah|Redis|slowapi ADDRESS PORT

Serves FastAPI behind a limit for each value of the header X-User. /cpu returns the microseconds of CPU time so far.
"""
import math
import sys
import time

import fastapi
import jatah
import slowapi
import uvicorn

from limiters import TIMEOUT, redis_take

peer, address, port = sys.argv[1:]
app = fastapi.FastAPI()


async def hello(request: fastapi.Request, response: fastapi.Response):  # slowapi needs both
    return {"hello": "world"}


async def cpu():
    return time.process_time() * 1e6


def user(scope):
    return dict(scope["headers"])[b"x-user"].decode()


def behind_redis(app):
    """Is plain ASGI middleware, because FastAPI's decorator for middleware would slow Redis down."""
    take = redis_take(address, asynchronous=True)

    async def limited(scope, receive, send):
        allowed, remaining, _, reset_ms = await take(user(scope))
        reset = math.ceil(reset_ms / 1000)
        headers = [
            (b"ratelimit", b'"api";r=%d;t=%d' % (remaining, reset)), (b"ratelimit-policy", b'"api";q=100;w=60'),
            (b"x-ratelimit-limit", b"100"), (b"x-ratelimit-remaining", b"%d" % remaining),
            (b"x-ratelimit-reset", b"%d" % reset),
        ]

        async def send_with_headers(message):
            if message["type"] == "http.response.start":
                message["headers"] = [*message["headers"], *headers]
            await send(message)

        await (app if allowed else fastapi.Response(status_code=429))(scope, receive, send_with_headers)

    return limited


if peer == "Redis":
    limited = behind_redis(app)
elif peer == "slowapi":
    app.state.limiter = slowapi.Limiter(
        lambda request: user(request.scope), storage_uri=f"redis://{address}", headers_enabled=True)
    hello = app.state.limiter.limit("100/minute")(hello)
    limited = app
else:
    limited = jatah.ASGIMiddleware(app, jatah.AsyncClient(address, timeout=TIMEOUT), "api", key=user)
app.add_api_route("/", hello)
app.add_api_route("/cpu", cpu)
uvicorn.run(limited, host="127.0.0.1", port=int(port), log_level="warning", lifespan="off", interface="asgi3")
