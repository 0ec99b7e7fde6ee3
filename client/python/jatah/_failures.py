"""Tells the failures of this process from those of a node. A flood can use up all file descriptors."""

import errno
import socket

from ._cluster import Failure, Node


def out_of_descriptors(error: Exception) -> bool:
    return isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE)


def failed_lookup(node: Node, error: Exception) -> Failure:
    busy = out_of_descriptors(error)
    try:  # a resolver that cannot open its files may report only that the name is unknown
        socket.socket().close()
    except OSError as cause:
        busy |= out_of_descriptors(cause)
    return Failure(f"cannot resolve {node.host}: {error!r}", sent=False, busy=busy)
