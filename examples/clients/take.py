"""Asks a Jatah node whether a request may pass. Usage: python3 take.py LIMIT KEY"""

import json
import os
import sys
import time
import urllib.error
import urllib.request

URL = os.environ.get("JATAH_URL", "http://127.0.0.1:8080")
TOKEN = os.environ.get("JATAH_TOKEN")
TIMEOUT_SECONDS = 5


def take(limit, key, cost=1):
    """Returns the decision. Raises OSError if there is none: a denial is not an error."""
    body = json.dumps({"limit": limit, "key": key, "cost": cost}).encode()
    request = urllib.request.Request(URL + "/v1/take", body, {"Content-Type": "application/json"})
    if TOKEN:
        request.add_header("Authorization", "Bearer " + TOKEN)
    try:
        response = urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS)
    except urllib.error.HTTPError as error:
        response = error  # urllib raises an error for 429 too.
    with response:
        if response.status not in (200, 429):
            raise OSError(f"status {response.status}: {response.read().decode()}")
        decision = json.load(response)
    time.sleep(decision.get("delay_ms", 0) / 1000)  # Set by a queue, or with max_wait_ms.
    return decision


def main(limit, key):
    try:
        decision = take(limit, key)
    except OSError as error:
        print(f"no decision: {error}", file=sys.stderr)
        return 2
    if decision["allowed"]:
        print(f"allowed, {decision['remaining']} left")
        return 0
    wait = decision["retry_after_ms"]
    print("denied, waiting will not help" if wait is None else f"denied, retry after {wait} ms")
    return 1


if __name__ == "__main__":
    if len(sys.argv) != 3:
        print(__doc__, file=sys.stderr)
        sys.exit(2)
    sys.exit(main(*sys.argv[1:]))
