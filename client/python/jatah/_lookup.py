"""Resolves the name of a node, and blocks meanwhile."""

import socket
import sys
from functools import lru_cache
from importlib import import_module
from typing import Any

from ._cluster import Failure, Node
from ._failures import failed_lookup


@lru_cache
def gevent_resolver(hub: Any) -> Any:
    """The application may fill the hub's thread pool, and a lookup that waited there would look like an outage."""
    resolver = import_module("gevent.resolver.thread").Resolver(hub)
    resolver.pool = import_module("gevent.threadpool").ThreadPool(hub.threadpool_size, hub)
    return resolver


def addresses(node: Node, flags: int = 0) -> list[str]:
    monkey = sys.modules.get("gevent.monkey")
    patched = monkey and monkey.is_module_patched("socket")
    resolver = gevent_resolver(sys.modules["gevent"].get_hub()) if patched else socket
    infos = resolver.getaddrinfo(node.host, node.port, type=socket.SOCK_STREAM, flags=flags)
    return [str(info[4][0]) for info in infos]


def resolve(node: Node) -> list[str] | Failure:
    try:
        return addresses(node)
    except (OSError, UnicodeError) as error:
        return failed_lookup(node, error)


def remember(node: Node) -> list[str] | Failure:
    """Resolve for later calls too. If the first name server is down, no call waits long enough for the second."""
    found = resolve(node)
    if not isinstance(found, Failure):
        node.set_addresses(found)
    return found
