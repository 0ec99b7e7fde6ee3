"""Drives the Python client for the scenario table: `driver.py sync|async` answers one JSON object per line.

drivers_test.go describes the commands.
"""

import asyncio
import contextlib
import inspect
import itertools
import json
import math
import socket
import ssl
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import jatah

SYNC = sys.argv[1] == "sync"
errors = []
served = []
permits = []  # each with the block that holds it
jobs = itertools.count(1)
background = []  # the event loop keeps only weak references to tasks
urlpatterns = []  # for Django


def native(value):
    """Returns what a value of a command stands for."""
    if isinstance(value, dict):
        return jatah.Quota(**value)
    return math.nan if value == "NaN" else value


def middleware_options(layer, header):
    def function(name, value):
        def read(request):
            if value == "throw":
                raise RuntimeError("the function failed")
            if not str(value).startswith("X-"):
                return native(value)
            return header(request, value) == "yes" if name == "skip" else header(request, value)

        async def read_later(request):
            await asyncio.sleep(0)
            return read(request)

        return read_later if layer.get("async") and not SYNC else read

    options = {"limit": layer["limit"], "on_error": lambda error, *_: errors.append(error)}
    if not layer.get("by_address"):
        options["key"] = function("key", "X-Key")
    if layer.get("hashed"):
        options["key"] = lambda request: jatah.hashed(header(request, "X-Key"))
    if layer.get("plain_key"):
        options["plain_key"] = True
    if fallback := layer.get("fallback"):
        options["fallback"] = fallback
    options |= {name: native(value) for name, value in layer.get("values", {}).items()}
    return options | {name: function(name, value) for name, value in layer.get("functions", {}).items()}


METHODS = "DELETE, GET, HEAD, PUT"


def body(path):
    served.append(None)
    return METHODS if path == "/routed" else "ok"


def cors(path):
    return {"/cors": {"Access-Control-Allow-Methods": "POST"}, "/routed": {"Allow": METHODS}}.get(path, {})


def serve_django(client, layers, _):
    from django.conf import settings
    from django.core.servers.basehttp import ThreadedWSGIServer, WSGIRequestHandler
    from django.core.wsgi import get_wsgi_application
    from django.http import HttpResponse
    from django.urls import re_path

    def header(environ, name):
        return environ.get("HTTP_" + name.upper().replace("-", "_"))

    def behind_proxy(environ, start_response):
        environ["REMOTE_ADDR"] = header(environ, "X-Forwarded-For") or environ["REMOTE_ADDR"]
        environ["RAW_URI"] = quote(environ["PATH_INFO"], encoding="latin-1")  # as in gunicorn
        environ["PATH_INFO"] = environ["PATH_INFO"].removeprefix("/v1")
        return app(environ, start_response)

    if not settings.configured:
        settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test", LOGGING_CONFIG=None)
        urlpatterns.append(re_path("", lambda request: HttpResponse(body(request.path), headers=cors(request.path))))
    app = get_wsgi_application()
    for layer in reversed(layers):
        app = jatah.WSGIMiddleware(app, client, **middleware_options(layer, header))
    WSGIRequestHandler.log_message = lambda *_: None
    ThreadedWSGIServer.request_queue_size = 64
    server = ThreadedWSGIServer(("127.0.0.1", 0), WSGIRequestHandler)
    server.set_app(behind_proxy)
    threading.Thread(target=server.serve_forever, args=[None], daemon=True).start()
    return server.server_port


def serve_fastapi(client, layers, unix_socket):
    import fastapi
    import uvicorn

    def header(scope, name):
        return fastapi.requests.HTTPConnection(scope).headers.get(name)

    async def ok(path: str):
        return fastapi.Response(body("/" + path), headers=cors("/" + path))

    async def accept(websocket):
        await websocket.accept()
        await websocket.receive()

    app = fastapi.FastAPI()
    app.root_path = "/v1"
    app.router.add_websocket_route("/", accept)
    app.add_api_route("/{path:path}", ok, methods=["GET", "OPTIONS"])
    for layer in reversed(layers):
        app.add_middleware(jatah.ASGIMiddleware, client=client, **middleware_options(layer, header))
    app.build_middleware_stack()  # raises for a wrong option now, instead of in the first request
    family = socket.AF_UNIX if unix_socket else socket.AF_INET
    listener = socket.create_server(unix_socket or ("127.0.0.1", 0), family=family)
    server = uvicorn.Server(uvicorn.Config(app, log_level="error", lifespan="off", ws="wsproto"))
    background.append(asyncio.create_task(server.serve([listener])))
    return 0 if unix_socket else listener.getsockname()[1]


async def resolve(value):
    return await value if inspect.isawaitable(value) else value


def timeout(q):
    give_up_ms = q.get("give_up_ms", 0) if SYNC else 0  # a thread cannot be cancelled
    return q.get("deadline_ms", give_up_ms) / 1000 or None


async def acquire(client, q):
    options = {name: q[name] for name in ("wait", "plan", "max") if name in q}
    manager = client.permit(q["limit"], q["key"], timeout=timeout(q), **options)
    async with contextlib.AsyncExitStack() as block:
        permit = block.enter_context(manager) if SYNC else await block.enter_async_context(manager)
        if q["op"] == "job":
            return {"allowed": permit.decision.allowed, "count": next(jobs)}
        permits.append((permit, block.pop_all()))
        return {"allowed": True}


async def call(client, q):
    match q["op"]:
        case "acquire" | "job":
            return await acquire(client, q)
        case "lost":
            return {"allowed": permits[-1][0].lost.is_set()}
        case "release":
            await permits.pop()[1].aclose()
            return {"allowed": True}
        case "pause":
            await resolve(client.pause(q["limit"], q["key"], q["for_ms"] / 1000, quota=native(q.get("quota"))))
            return {"allowed": True}
    if q["op"] in ("take_all", "take_and_refund"):
        takes = [jatah.Take(t["limit"], t["key"], t["cost"]) for t in q["takes"]]
        result = await resolve(client.take_all(takes))
        if q["op"] == "take_and_refund":
            return {"allowed": (await resolve(client.refund(*takes[0][:3], taken=result.decisions[0]))).allowed}
        return {"allowed": result.allowed, "remaining": min(d.remaining for d in result.decisions)}
    args = {"limit": q.get("limit", ""), "key": q.get("key", "")}
    args |= {name: native(q[name]) for name in ("cost", "plan", "quota") if name in q}
    args |= {name: native(value) for name, value in q.get("extra", {}).items()}
    if q["op"] == "peek":
        del args["cost"]
        state = await resolve(client.peek(**args))
        return {"allowed": state.remaining > 0, "remaining": state.remaining}
    if q["op"] == "wait":
        args["timeout"] = timeout(q)
    d = await resolve(getattr(client, q["op"])(**args))
    return {"allowed": d.allowed, "remaining": d.remaining, "ratelimit": d.headers.get("ratelimit")}


async def outcome(work):
    try:
        return await work
    except jatah.DeniedError as error:
        return {"allowed": error.decision.allowed}
    except jatah.UnavailableError as error:
        return {"error": "uncertain" if error.uncertain else "unavailable", "detail": str(error)}
    except (TimeoutError, jatah.DeadlineError) as error:
        return {"error": "deadline", "detail": str(error)}
    except (jatah.InvalidError, TypeError, ValueError) as error:
        return {"error": "invalid", "detail": repr(error)}


async def together(client, calls):
    def in_thread(q):
        barrier.wait()
        time.sleep(q.get("after_ms", 0) / 1000)
        try:
            outcome(call(client, q)).send(None)  # with the synchronous client, it never suspends
        except StopIteration as stop:
            return stop.value

    async def in_task(q):
        await asyncio.sleep(q.get("after_ms", 0) / 1000)
        return await outcome(asyncio.wait_for(call(client, q), q.get("give_up_ms", 0) / 1000 or None))

    if not SYNC:
        return await asyncio.gather(*map(in_task, calls))
    barrier = threading.Barrier(len(calls))
    with ThreadPoolExecutor(len(calls)) as threads:
        return list(threads.map(in_thread, calls))


async def flood(client, q):
    for _ in range(100):
        takes = [asyncio.create_task(outcome(call(client, q | {"op": "take"}))) for _ in range(1000)]
        background.extend(takes)
        done, _ = await asyncio.wait(takes, timeout=0.01)
        if done:
            return done.pop().result()
    return {}


def wait_for_writer(pipe):
    with contextlib.suppress(FileNotFoundError):  # the scenario has ended
        open(pipe).close()


class Driver:
    client = None

    async def run(self, q):
        match q["op"]:
            case "new":
                tls = ssl.create_default_context(cafile=q["ca_file"]) if q.get("ca_file") else None
                options = {"token": q.get("token", ""), "tls": tls, "timeout": q.get("timeout_ms", 1000) / 1000}
                old = self.client
                self.client = (jatah.Client if SYNC else jatah.AsyncClient)(q["addrs"], **options, **q.get("extra", {}))
                if old:
                    await resolve(old.close() if SYNC else old.aclose())
                return {}
            case "serve":
                serve = {"django": serve_django, "fastapi": serve_fastapi}[q["framework"]]
                return {"url": f"http://127.0.0.1:{serve(self.client, q['layers'], q.get('socket'))}"}
            case "served":
                return {"count": len(served)}
            case "fill_pool":
                for _ in range(32):
                    asyncio.get_running_loop().run_in_executor(None, wait_for_writer, q["pipe"])
                return {}
            case "errors":
                return {"count": len(errors), "detail": str(errors[-1]) if errors else ""}
            case "address_key":
                return {"key": jatah.address_key(q["addrs"][0])}
            case "fields":
                return {"fields": vars(await resolve(self.client.take(q["limit"], q["key"], q["cost"])))}
            case "together":
                return {"replies": await together(self.client, q["calls"])}
            case "flood":
                return await flood(self.client, q)
        task = asyncio.create_task(call(self.client, q))
        await asyncio.sleep(0)
        time.sleep(q.get("block_ms", 0) / 1000)
        return await task


async def main():
    driver, reader = Driver(), ThreadPoolExecutor(1)
    while line := await asyncio.get_running_loop().run_in_executor(reader, sys.stdin.readline):
        print(json.dumps(await outcome(driver.run(json.loads(line)))), flush=True)


asyncio.run(main())
