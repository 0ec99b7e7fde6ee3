"""Notices a proxy that nobody has configured, behind which all visitors have the same address."""

import re
from collections.abc import Callable

from ._address import UNKNOWN, address_key

HIDDEN_CLIENTS = (
    "requests come through a proxy that is not trusted, so all visitors share one limit: tell your server to trust "
    "it, as with uvicorn's --forwarded-allow-ips, or pass the middleware an address that reads the proxy's header"
)
FORWARDING = ("x-forwarded-for", "forwarded", "cf-connecting-ip", "x-real-ip", "true-client-ip", "x-client-ip")
# The keys of loopback, private, link-local and carrier-grade addresses, and of a peer without an address.
INTERNAL = re.compile(
    r"(10|127|169\.254|192\.168|172\.(1[6-9]|2\d|3[01])|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\."
    r"|::/64|f([cd].|e[89ab]).:|unknown"
)
ENTRY = re.compile(r'[^,;=" \t]+')
MAX_READ = 512  # characters at the end of a header, where the proxies write


def hides_client(key: str, header: Callable[[str], str]) -> bool:
    """Report whether an address key is internal, although the request was forwarded for somebody else.

    If a forwarding header names the address, the application's server has already found the visitor.
    """
    if not INTERNAL.match(key):
        return False
    entries = [entry for name in FORWARDING for entry in ENTRY.findall(header(name)[-MAX_READ:])]
    return bool(entries) and (key == UNKNOWN or key not in map(address_key, entries))
