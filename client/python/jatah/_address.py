import re
import socket

UNKNOWN = "unknown"
WITH_PORT = re.compile(r"\[([^:]*:.*)\](?::[0-9]{1,5})?|([^:]*):[0-9]{1,5}")
WITH_BARE_PORT = re.compile(r"(.*:.*):[0-9]{1,5}")  # IPv6 without brackets, as CloudFront writes it
GROUP = re.compile(r"[^:]+")
# IPv6 prefixes of addresses that stand for an IPv4 address: ::ffff:0:0/96, and 64:ff9b::/96 of NAT64.
IPV4_PREFIXES = (bytes(10) + b"\xff\xff", b"\x00\x64\xff\x9b" + bytes(8))


def address_key(address: str | None) -> str:
    """Return the key of a client's IP address, as the embedded middleware spells it.

    A port is dropped. An IPv6 address becomes its network, such as "2001:db8:1:2::/64", because one subscriber has all
    of it. Anything else, such as the peer of a unix socket, is "unknown", so that all such clients share one key.

    Of a list, as in X-Forwarded-For, the last entry counts: the nearest proxy wrote it, and a visitor can forge others.
    """
    host = (address or "").rpartition(",")[2].strip()
    if ":" in host and (match := WITH_PORT.fullmatch(host)):
        host = match[1] or match[2]
    elif match := WITH_BARE_PORT.fullmatch(host):
        # With its port, an address may be valid too. But no platform writes "::" for a single group of zeros.
        if key_of(host) == UNKNOWN or ("::" in host and len(GROUP.findall(host)) == 7):
            host = match[1] if key_of(match[1]) != UNKNOWN else host
    return key_of(host)


def key_of(host: str) -> str:
    try:
        if ":" not in host:
            return socket.inet_ntoa(socket.inet_pton(socket.AF_INET, host))
        packed = socket.inet_pton(socket.AF_INET6, host.partition("%")[0])
    except (OSError, ValueError):
        return UNKNOWN
    if packed.startswith(IPV4_PREFIXES):
        return socket.inet_ntoa(packed[12:])
    return socket.inet_ntop(socket.AF_INET6, packed[:8] + bytes(8)) + "/64"
