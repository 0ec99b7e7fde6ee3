"""Usage: app.py jatah|Redis ADDRESS PORT

Serves FastAPI behind a limit for each value of the header X-User.
"""
import math
import sys

import fastapi
import jatah
import uvicorn

from limiters import TIMEOUT, redis_take

peer, address, port = sys.argv[1:]
app = fastapi.FastAPI()


@app.get("/")
async def hello():
    return {"hello": "world"}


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
else:
    limited = jatah.ASGIMiddleware(app, jatah.AsyncClient(address, timeout=TIMEOUT), "api", key=user)
uvicorn.run(limited, host="127.0.0.1", port=int(port), log_level="warning", lifespan="off", interface="asgi3")
