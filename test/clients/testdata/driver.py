"""Drives the Python client for the scenario table: `driver.py sync|async` answers one JSON object per line."""

import asyncio
import contextlib
import inspect
import json
import socket
import ssl
import sys
import threading

import jatah

errors = []
urlpatterns = []  # for Django


class Abandoned(Exception):
    """Ends the scope of a reservation."""


def serve_django(config, **options):
    from django.conf import settings
    from django.core.servers.basehttp import ThreadedWSGIServer, WSGIRequestHandler
    from django.core.wsgi import get_wsgi_application
    from django.http import HttpResponse
    from django.urls import path

    if not settings.configured:
        settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test", LOGGING_CONFIG=None)
        urlpatterns.append(path("", lambda request: HttpResponse("ok")))
    server = ThreadedWSGIServer(("127.0.0.1", 0), WSGIRequestHandler)
    server.set_app(jatah.WSGIMiddleware(
        get_wsgi_application(), jatah.Client(**config), key=lambda environ: environ.get("HTTP_X_KEY"), **options))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


def serve_fastapi(config, **options):
    import fastapi
    import uvicorn

    app = fastapi.FastAPI()
    app.get("/")(lambda: fastapi.Response("ok"))
    app.add_middleware(jatah.ASGIMiddleware, client=jatah.AsyncClient(**config),
                       key=lambda scope: fastapi.Request(scope).headers.get("X-Key"), **options)
    listener = socket.create_server(("127.0.0.1", 0))
    server = uvicorn.Server(uvicorn.Config(app, log_level="error"))
    threading.Thread(target=server.run, args=([listener],), daemon=True).start()
    return listener.getsockname()[1]


async def resolve(value):
    return await value if inspect.isawaitable(value) else value


async def call(client, q):
    if q["op"] == "take_all":
        takes = [jatah.Take(t["limit"], t["key"], t.get("cost", 1)) for t in q["takes"]]
        result = await resolve(client.take_all(takes))
        return {"allowed": result.allowed, "remaining": min(d.remaining for d in result.decisions)}
    args = {"limit": q.get("limit", ""), "key": q.get("key", ""), "plan": q.get("plan", "")}
    if q["op"] == "peek":
        state = await resolve(client.peek(**args))
        return {"allowed": state.remaining > 0, "remaining": state.remaining}
    if q["op"] == "wait":
        args["timeout"] = q.get("deadline_ms", 0) / 1000 or None
    d = await resolve(getattr(client, q["op"])(cost=q.get("cost", 1), **args))
    if q["op"] == "reserve":
        with contextlib.suppress(Abandoned):
            async with contextlib.AsyncExitStack() as stack:
                enter = stack.enter_context if isinstance(client, jatah.Client) else stack.enter_async_context
                reservation = await resolve(enter(d))
                d = reservation.decision
                if not reservation or "commit" not in q:
                    raise Abandoned
                d = await resolve(reservation.commit(q["commit"]))
    return {"allowed": d.allowed, "remaining": d.remaining}


async def main():
    while line := await asyncio.to_thread(sys.stdin.readline):
        q, answer = json.loads(line), {}
        try:
            if q["op"] == "new":
                tls = ssl.create_default_context(cafile=q["ca_file"]) if q.get("ca_file") else None
                timeout = q.get("timeout_ms", 0) / 1000 or 1
                config = {"addrs": q["addrs"], "token": q.get("token", ""), "tls": tls, "timeout": timeout}
                client = {"sync": jatah.Client, "async": jatah.AsyncClient}[sys.argv[1]](**config)
            elif q["op"] == "serve":
                serve = {"django": serve_django, "fastapi": serve_fastapi}[q["framework"]]
                port = serve(config, limit=q["limit"], fail_open=q.get("fail_open", False), on_error=errors.append)
                answer = {"url": f"http://127.0.0.1:{port}"}
            elif q["op"] == "errors":
                answer = {"count": len(errors)}
            else:
                answer = await call(client, q)
        except jatah.UnavailableError as error:
            answer = {"error": "uncertain" if error.uncertain else "unavailable", "detail": str(error)}
        except jatah.Error as error:
            answer = {"error": "deadline" if isinstance(error, jatah.DeadlineError) else "invalid"}
            answer["detail"] = str(error)
        print(json.dumps(answer), flush=True)


asyncio.run(main())
