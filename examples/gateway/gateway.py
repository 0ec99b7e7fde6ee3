"""A gateway that holds each customer to a budget, in front of a chat API with streamed answers.

Usage: python3 gateway.py. docs/how-to/budgets.md explains it and lists the settings. It needs FastAPI, uvicorn and
the client with its extra: pip install fastapi uvicorn '../../sdk/python[async]'.
"""

import asyncio
import contextlib
import json
import logging
import math
import os

import aiohttp
import uvicorn
from fastapi import FastAPI, Request
from fastapi.responses import PlainTextResponse, StreamingResponse

import jatah

PORT = int(os.environ.get("PORT", "8090"))
NODES = os.environ.get("JATAH_URLS", "http://127.0.0.1:8080").split(",")
UPSTREAM_URL = os.environ["UPSTREAM_URL"]
UPSTREAM_TOKEN = os.environ.get("UPSTREAM_TOKEN")
ANSWER_SECONDS = int(os.environ.get("ANSWER_SECONDS", "180"))  # the longest answer

TTL_SECONDS = ANSWER_SECONDS + 60  # a reservation must outlast its answer
MAX_BODY = 64 * 1024  # bytes
MAX_OUTPUT = 4096  # tokens
BYTES_PER_TOKEN = 4  # roughly, for English text
UPSTREAM_ERRORS = (aiohttp.ClientError, asyncio.TimeoutError)

with open(os.environ.get("CUSTOMERS", "customers.json"), encoding="utf-8") as file:
    CUSTOMERS = json.load(file)  # by API key; a real gateway asks its database

client = jatah.AsyncClient(NODES, token=os.environ.get("JATAH_TOKEN", ""), timeout=10)


@contextlib.asynccontextmanager
async def lifespan(app):
    app.state.upstream = aiohttp.ClientSession(
        headers={"Authorization": f"Bearer {UPSTREAM_TOKEN}"} if UPSTREAM_TOKEN else {},
        timeout=aiohttp.ClientTimeout(total=ANSWER_SECONDS),
        connector=aiohttp.TCPConnector(limit=0),  # by default, the 101st answer would wait for a connection
        raise_for_status=True,
        read_bufsize=512 * 1024,  # a line may be twice as long
    )
    async with app.state.upstream, client:  # at the end, the client finishes the last commits
        yield


app = FastAPI()
app.router.lifespan_context = lifespan  # the same as FastAPI(lifespan=lifespan), which needs version 0.93


@app.post("/v1/chat/completions")
async def complete(request: Request):
    customer = CUSTOMERS.get(request.headers.get("Authorization", "").removeprefix("Bearer "))
    if customer is None:
        return reject(401, "unknown API key")
    try:
        chat, prompt = await read_chat(request)
    except (ValueError, KeyError, TypeError):
        return reject(400, f"send JSON of up to {MAX_BODY} bytes, with max_tokens of up to {MAX_OUTPUT}")

    name, estimate = customer["name"], prompt + chat["max_tokens"]
    budget = jatah.Quota(rate=f"{customer['monthly_tokens']}/month", billing_day=customer["billing_day"])
    takes = [
        jatah.Take("requests", name),
        jatah.Take("tokens", name, estimate),
        jatah.Take("budget", name, estimate, quota=budget),
    ]
    async with client.reserve_all(takes, ttl=TTL_SECONDS) as reservation:
        if not reservation:
            wait = reservation.decision.retry_after  # None if waiting does not help
            headers = {} if wait is None else {"Retry-After": str(math.ceil(wait))}
            return reject(429, "over the limit: " + ", ".join(reservation.decision.violated), headers)
        use(reservation, 0)  # the request counts even if it fails, or a customer could send bad ones without limit
        try:
            answer = await app.state.upstream.post(UPSTREAM_URL, json=chat)
        except UPSTREAM_ERRORS as error:
            logging.error("upstream: %s", error)
            return reject(502, "the upstream failed")
        use(reservation, prompt)
        # The response is sent after this block has ended. stream() keeps the reservation until the last byte or a
        # hang-up, and then commits what was used.
        return StreamingResponse(reservation.stream(relay(answer, reservation, prompt)), media_type="text/event-stream")


async def relay(answer, reservation, prompt):
    """Yields the upstream's lines, and keeps the cost up to date. A hang-up closes the upstream's connection."""
    output, reported = 0, None  # tokens
    async with answer:
        try:
            async for line in answer.content:
                event = parse_event(line)
                output += output_tokens(event)
                if event.get("usage"):
                    reported = event["usage"]["total_tokens"]
                elif event.get("error") and output == 0:
                    reported = 0  # a call that fails without any output costs no tokens
                use(reservation, prompt + output if reported is None else reported)
                yield line
        except UPSTREAM_ERRORS as error:
            logging.error("upstream: %r", error)


def use(reservation, tokens):
    """Sets the costs so far, in the order of the takes."""
    reservation.used = [1, tokens, tokens]


async def read_chat(request):
    """Returns the request for the upstream, with only fields that the estimate covers, and the prompt's tokens."""
    length = int(request.headers["Content-Length"])
    if not 0 < length <= MAX_BODY or "Transfer-Encoding" in request.headers:
        raise ValueError
    body = await request.json()
    chat = {name: body[name] for name in ("model", "messages", "max_tokens")}
    if type(chat["max_tokens"]) is not int or not 0 < chat["max_tokens"] <= MAX_OUTPUT:
        raise ValueError
    return chat | {"stream": True, "stream_options": {"include_usage": True}}, length // BYTES_PER_TOKEN


def parse_event(line):
    try:
        return json.loads(line.removeprefix(b"data:"))
    except ValueError:  # an empty line, a comment, or [DONE]
        return {}


def output_tokens(event):
    """Estimates the tokens of one event. The upstream reports its own count only at the end."""
    deltas = [choice.get("delta", {}) for choice in event.get("choices") or []]
    texts = ["".join(str(part) for part in delta.values() if part) for delta in deltas]  # content, or a tool call
    return sum(max(1, len(text.encode()) // BYTES_PER_TOKEN) for text in texts)


def reject(status, text, headers=None):
    return PlainTextResponse(text + "\n", status, headers)


@app.exception_handler(jatah.UnavailableError)
async def undecided(request, error):
    logging.error("no decision: %s", error)
    return reject(503, "cannot check the budget; try again")


if __name__ == "__main__":
    uvicorn.run(app, host="127.0.0.1", port=PORT)
