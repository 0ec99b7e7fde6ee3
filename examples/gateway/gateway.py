"""A gateway that holds each customer to a budget, in front of a chat API with streamed answers.

Usage: python3 gateway.py. docs/how-to/budgets.md explains it and lists the settings. It needs Python 3.9.
"""

import contextlib
import http.client
import http.server
import itertools
import json
import logging
import math
import os
import random
import signal
import sys
import time
import urllib.error
import urllib.request
import uuid

PORT = int(os.environ.get("PORT", "8090"))
NODES = os.environ.get("JATAH_URLS", "http://127.0.0.1:8080").split(",")
JATAH_TOKEN = os.environ.get("JATAH_TOKEN")
UPSTREAM_URL = os.environ["UPSTREAM_URL"]
UPSTREAM_TOKEN = os.environ.get("UPSTREAM_TOKEN")
ANSWER_SECONDS = int(os.environ.get("ANSWER_SECONDS", "180"))  # the longest answer, also after a hang-up

IO_SECONDS = 30  # for one read or write
RESERVE_SECONDS = 10
SETTLE_SECONDS = 30  # much longer than the cluster needs to replace a node
TTL_SECONDS = RESERVE_SECONDS + ANSWER_SECONDS + 2 * IO_SECONDS + SETTLE_SECONDS
MAX_BODY = 64 * 1024  # bytes
MAX_OUTPUT = 4096  # tokens
NETWORK_ERRORS = (OSError, http.client.HTTPException)

with open(os.environ.get("CUSTOMERS", "customers.json"), encoding="utf-8") as file:
    CUSTOMERS = json.load(file)  # by API key; a real gateway asks its database


def post(url, token, body, timeout, headers=()):
    """Returns the response, whatever its status is."""
    request = urllib.request.Request(url, json.dumps(body).encode(), dict(headers))
    request.add_header("Content-Type", "application/json")
    if token:
        request.add_header("Authorization", "Bearer " + token)
    try:
        return urllib.request.urlopen(request, timeout=timeout)
    except urllib.error.HTTPError as response:
        return response


def jatah(path, body, seconds, headers=()):
    """Calls one node after the other until one decides. Raises OSError if none does within the seconds."""
    deadline = time.monotonic() + seconds
    for node in itertools.cycle(random.sample(NODES, len(NODES))):
        try:
            with post(node + path, JATAH_TOKEN, body, 3, headers) as response:
                status, answer = response.status, response.read()
        except NETWORK_ERRORS as error:
            status, answer = 503, error  # The node may have done the work. The repeat does not count again.
        if status in (200, 429):
            return json.loads(answer)
        if status < 500 or time.monotonic() > deadline:
            raise OSError(f"{path}: status {status}: {answer}")
        time.sleep(random.uniform(0.1, 0.5))


def reserve(customer, estimate):
    """Holds the estimate under all three limits, or under none."""
    key = customer["name"]
    takes = [
        {"limit": "requests", "key": key, "cost": 1},
        {"limit": "tokens", "key": key, "cost": estimate},
        {"limit": "budget", "key": key, "cost": estimate,
         "rate": f"{customer['monthly_tokens']}/month", "billing_day": customer["billing_day"]},
    ]
    body = {"takes": takes, "ttl_ms": TTL_SECONDS * 1000}
    return jatah("/v1/reserve", body, RESERVE_SECONDS, {"Idempotency-Key": str(uuid.uuid4())})


def settle(reservation, cost):
    """Replaces the estimate by the cost. A call without any output is free."""
    try:
        if cost == 0:
            jatah("/v1/cancel", {"reservation": reservation}, SETTLE_SECONDS)
        else:
            jatah("/v1/commit", {"reservation": reservation, "costs": [1, cost, cost]}, SETTLE_SECONDS)
    except OSError as error:  # A commit still counts until an hour after the ttl.
        logging.error("not settled: reservation %s, cost %d: %s", reservation, cost, error)


def ask(chat):
    """Calls the upstream, and returns its answer."""
    response = post(UPSTREAM_URL, UPSTREAM_TOKEN, chat, IO_SECONDS)
    if response.status != 200:
        response.close()
        raise OSError(f"status {response.status}")
    return response


def cost_after(line, cost, estimate):
    """Returns the cost of an answer after one more line of it."""
    try:
        event = json.loads(line.removeprefix(b"data:"))
    except ValueError:  # an empty line, a comment, or [DONE]
        return cost
    if event.get("usage"):
        return event["usage"]["total_tokens"]
    if event.get("choices") and cost == 0:
        return estimate  # Output has begun. The estimate counts unless the usage follows.
    return cost


class Gateway(http.server.BaseHTTPRequestHandler):
    timeout = IO_SECONDS
    cost = 0  # tokens
    hung_up = False

    def do_POST(self):
        customer = CUSTOMERS.get(self.headers.get("Authorization", "").removeprefix("Bearer "))
        if customer is None:
            return self.reject(401, "unknown API key")
        try:
            chat = self.read_chat()
        except (ValueError, KeyError, TypeError):
            return self.reject(400, f"send JSON of up to {MAX_BODY} bytes, with max_tokens of up to {MAX_OUTPUT}")
        estimate = int(self.headers["Content-Length"]) // 4 + chat["max_tokens"]  # about 4 bytes are a token
        try:
            held = reserve(customer, estimate)
        except OSError as error:
            logging.error("no decision: %s", error)
            return self.reject(503, "cannot check the budget; try again")
        if not held["allowed"]:
            waits = [result["retry_after_ms"] for result in held["results"]]  # None: waiting does not help
            headers = {} if None in waits else {"Retry-After": math.ceil(max(waits) / 1000)}
            return self.reject(429, "over the limit: " + ", ".join(held["violated"]), headers)
        try:
            self.relay(chat, estimate)
        except NETWORK_ERRORS as error:
            logging.error("upstream: %s", error)
        finally:
            settle(held["reservation"], self.cost)

    def read_chat(self):
        """Returns the request for the upstream. It has only fields that the estimate covers."""
        length = int(self.headers["Content-Length"])
        if not 0 < length <= MAX_BODY:
            raise ValueError
        body = json.loads(self.rfile.read(length))
        chat = {name: body[name] for name in ("model", "messages", "max_tokens")}
        if type(chat["max_tokens"]) is not int or not 0 < chat["max_tokens"] <= MAX_OUTPUT:
            raise ValueError
        return chat | {"stream": True, "stream_options": {"include_usage": True}}

    def relay(self, chat, estimate):
        """Streams the upstream's answer to the client, for ANSWER_SECONDS at most. Keeps self.cost up to date."""
        deadline = time.monotonic() + ANSWER_SECONDS
        try:
            answer = ask(chat)
        except NETWORK_ERRORS:
            self.reject(502, "the upstream failed")
            raise
        with answer:
            self.begin(200, {"Content-Type": "text/event-stream"})
            for line in answer:
                self.cost = cost_after(line, self.cost, estimate)
                self.send(line)
                if time.monotonic() > deadline:
                    raise TimeoutError("the answer takes too long")

    def reject(self, status, text, headers=()):
        self.begin(status, {"Content-Type": "text/plain", **dict(headers)})
        self.send(text.encode() + b"\n")

    def begin(self, status, headers):
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        with contextlib.suppress(OSError):
            self.end_headers()

    def send(self, data):
        """Writes to the client. A hang-up is no error: the usage is still to come."""
        if self.hung_up:
            return
        try:
            self.wfile.write(data)
        except OSError:
            self.hung_up = True


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with http.server.ThreadingHTTPServer(("127.0.0.1", PORT), Gateway) as server:
        server.daemon_threads = False  # At the end, wait until the running calls are settled.
        server.serve_forever()
