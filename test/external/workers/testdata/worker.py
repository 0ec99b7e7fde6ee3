"""A worker that runs jobs and makes calls, with threads or with asyncio. service_test.go describes the service."""

import asyncio
import http.client
import os
import select
import sys
import threading

import aiohttp

import jatah

SERVERS = os.environ["SERVERS"].split(",")
SERVICE, NAME, KEY = os.environ["SERVICE"], os.environ["WORKER"], "acme"


def with_threads():
    client = jatah.Client(SERVERS)

    def connect():
        return http.client.HTTPConnection(SERVICE.removeprefix("http://"))

    def get(connection, what):
        connection.request("GET", f"/{what}/{NAME}")
        with connection.getresponse() as response:
            return response

    def make_calls():
        connection = connect()
        while True:
            client.wait("calls", KEY)
            if pause := get(connection, "call").getheader("Retry-After"):
                client.pause("calls", KEY, float(pause))

    threading.excepthook = lambda failure: (print(repr(failure.exc_value), flush=True), os._exit(1))
    threading.Thread(target=make_calls, daemon=True).start()
    connection = connect()
    while True:
        with client.permit("running", KEY, wait=True) as permit:
            connection.request("GET", f"/job/{NAME}")
            while not select.select([connection.sock], [], [], 0.05)[0]:
                if permit.lost.is_set():
                    connection.close()
                    get(connection, "lost")
                    break
            else:
                connection.getresponse().close()


async def with_asyncio():
    async with jatah.AsyncClient(SERVERS) as client, aiohttp.ClientSession(SERVICE) as web:

        async def get(what):
            async with web.get(f"/{what}/{NAME}") as response:
                return response

        async def make_calls():
            while True:
                await client.wait("calls", KEY)
                if pause := (await get("call")).headers.get("Retry-After"):
                    await client.pause("calls", KEY, float(pause))

        async def run_jobs():
            while True:
                async with client.permit("running", KEY, wait=True) as permit:
                    job, loss = asyncio.create_task(get("job")), asyncio.create_task(permit.lost.wait())
                    await asyncio.wait([job, loss], return_when=asyncio.FIRST_COMPLETED)
                    loss.cancel()
                    if job.cancel():
                        await get("lost")

        await asyncio.gather(make_calls(), run_jobs())


if sys.argv[1] == "threads":
    with_threads()
else:
    asyncio.run(with_asyncio())
