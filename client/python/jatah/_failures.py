"""Tells an outage from other failures: a flood can use up all file descriptors, and a setting can be wrong."""

import errno
import socket
import ssl

from ._cluster import Failure, Node


def out_of_descriptors(error: Exception) -> bool:
    return isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE)


def rejects_tls(error: BaseException | None) -> bool:
    """Report whether one side has rejected the other's certificate or protocol, and has not merely hung up."""
    hang_ups = ssl.SSLEOFError, ssl.SSLZeroReturnError, ssl.SSLSyscallError
    return isinstance(error, ssl.SSLError) and not isinstance(error, hang_ups)


def failed_lookup(node: Node, error: Exception) -> Failure:
    busy = out_of_descriptors(error)
    try:  # a resolver that cannot open its files may report only that the name is unknown
        socket.socket().close()
    except OSError as cause:
        busy |= out_of_descriptors(cause)
    return Failure(f"cannot resolve {node.host}: {error!r}", sent=False, busy=busy)
