"""Usage: app.py Flask-Limiter|slowapi ADDRESS

Serves an application for each value of the header X-Settings; see `settings` in apps_test.go.
"""

import json
import logging
import sys
from contextvars import ContextVar
from functools import cache

import jatah.limits  # noqa: F401

library, address = sys.argv[1:]
host, port = address.split(":")


def limiter_options(text):
    s = json.loads(text)
    uri = f"redis://{s['redis']}" if "redis" in s else f"jatah://:{s['token']}@{','.join(s['nodes'])}"
    options = {"key_prefix": s["prefix"]} | ({"timeout": s["timeout"]} if "timeout" in s else {})
    on_error = s.get("on_error")
    return {
        "storage_uri": uri, "storage_options": options, "strategy": s["strategy"],
        "swallow_errors": on_error == "pass", "in_memory_fallback_enabled": on_error == "memory",
    }


@cache
def flask_app(settings):
    import flask_limiter
    from flask import Flask, request

    app = Flask("shop")
    limiter = app.limiter = flask_limiter.Limiter(
        lambda: json.loads(request.headers["X-User"]), app=app, headers_enabled=True, **limiter_options(settings)
    )
    app.register_error_handler(429, lambda _: ("our own page", 429))

    @app.get("/plain")
    @limiter.limit("3/hour;100/day")
    def plain():
        return "ok"

    @app.get("/many")
    @limiter.limit("1000/hour")
    def many():
        return "ok"

    @app.get("/plan")
    @limiter.limit(lambda: f"{request.args['limit']}/hour")
    def plan():
        return "ok"

    @app.get("/upload")
    @limiter.limit("10/hour", cost=lambda: int(request.args["size"]))
    def upload():
        return "ok"

    @app.get("/login")
    @limiter.limit("2 per 15 minutes", deduct_when=lambda response: response.status_code == 401)
    def login():
        return "login", int(request.args["status"])

    return app


query = ContextVar("query")  # slowapi does not pass the request to the function that chooses a limit


@cache
def fastapi_app(settings):
    import slowapi
    from fastapi import FastAPI, Request, Response

    app = FastAPI()
    limiter = slowapi.Limiter(
        lambda request: json.loads(request.headers["X-User"]), headers_enabled=True, **limiter_options(settings)
    )

    @app.exception_handler(429)
    async def too_many(request, _):
        return limiter._inject_headers(Response("our own page", 429), request.state.view_rate_limit)

    @app.get("/plain")
    @limiter.limit("3/hour;100/day")
    async def plain(request: Request):
        return Response("ok")

    @app.get("/many")
    @limiter.limit("1000/hour")
    def many(request: Request):  # in a thread
        return Response("ok")

    @app.get("/plan")
    @limiter.limit(lambda: f"{query.get().removeprefix('limit=')}/hour")
    async def plan(request: Request):
        return Response("ok")

    @app.get("/upload")
    @limiter.limit("10/hour", cost=lambda request: int(request.query_params["size"]))
    async def upload(request: Request):
        return Response("ok")

    return app


def wsgi(environ, start_response):
    return flask_app(environ["HTTP_X_SETTINGS"])(environ, start_response)


async def asgi(scope, receive, send):
    query.set(scope["query_string"].decode())
    await fastapi_app(dict(scope["headers"])[b"x-settings"])(scope, receive, send)


if library == "slowapi":
    import uvicorn

    uvicorn.run(asgi, host=host, port=int(port), lifespan="off", log_level="error")
else:
    from werkzeug.serving import make_server

    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    make_server(host, int(port), wsgi, threaded=True).serve_forever()
