"""What the host process can do to a client: fork, patch, run several loops, and resolve a name to a dead address."""

import asyncio
import os
import socket
import subprocess
import sys
import textwrap
import time
import unittest
from contextlib import suppress
from unittest import mock

from fake_node import PATIENCE, FakeNode

import jatah


def each_client(test):
    """Run a test with a function that connects, and returns a blocking take of either client."""

    def run(self):
        def sync(addrs, timeout=PATIENCE):
            client = jatah.Client(addrs, timeout=timeout)
            self.addCleanup(client.close)
            return lambda: client.take("api", "ada")

        def in_loop(addrs, timeout=PATIENCE):
            client, loop = jatah.AsyncClient(addrs, timeout=timeout), asyncio.new_event_loop()
            self.addCleanup(loop.close)
            self.addCleanup(lambda: loop.run_until_complete(client.aclose()))
            return lambda: loop.run_until_complete(client.take("api", "ada"))

        for connect in sync, in_loop:
            with self.subTest(connect.__name__):
                test(self, connect)

    return run


def resolving(*ips):
    """Give the name jatah.test these addresses."""
    real = socket.getaddrinfo

    def getaddrinfo(host, *args, **kwargs):
        return [info for one in (ips if host == "jatah.test" else [host]) for info in real(one, *args, **kwargs)]

    return mock.patch("socket.getaddrinfo", getaddrinfo)


class HostTest(unittest.TestCase):
    def script(self, node, code):
        """Run code in a new interpreter. Any output, such as a warning, is a failure."""
        dead = "http://127.0.0.1:1"
        done = subprocess.run(
            [sys.executable, "-B", "-c", f"ADDRESS = {node.address!r}\n" + textwrap.dedent(code)],
            env={**os.environ, "http_proxy": dead, "HTTP_PROXY": dead, "no_proxy": "", "NO_PROXY": ""},
            capture_output=True, text=True, timeout=4 * PATIENCE,
        )
        self.assertEqual((done.returncode, done.stdout + done.stderr), (0, ""))

    def test_error_of_a_peek_does_not_show_the_key(self):
        node = FakeNode(self)

        async def peek():
            async with jatah.AsyncClient([node.address], timeout=0.5) as client:
                await client.peek("api", "it's secret")

        with mock.patch("fake_node.Handler.do_GET", lambda handler: handler.wfile.write(b"junk\r\n\r\n"), create=True):
            with self.assertRaises(jatah.UnavailableError) as raised:
                asyncio.run(peek())
        self.assertNotIn("secret", str(raised.exception))

    def test_gevent_patches_after_the_client_exists(self):
        node = FakeNode(self)
        self.script(node, """
            import sys, jatah
            client = jatah.Client(ADDRESS, timeout=30)
            jatah.WSGIMiddleware(None, client, "api")
            assert "ssl" not in sys.modules
            import gevent.monkey
            gevent.monkey.patch_all()
            takes = [gevent.spawn(client.take, "api", n) for n in range(100)]
            assert all(take.get() for take in takes)
        """)
        self.assertLess(len(node.calls), 100)

    def test_blocked_gevent_hub_is_no_timeout(self):
        self.script(FakeNode(self), """
            import time
            block = time.sleep
            import gevent.monkey
            gevent.monkey.patch_all()
            import jatah
            client = jatah.Client(ADDRESS, timeout=2)
            takes = [gevent.spawn(client.take, "api", n) for n in range(20)]
            gevent.spawn(block, 2.5)
            assert all(take.get() for take in takes)
        """)

    def test_full_thread_pool_of_gevent_delays_no_lookup(self):
        self.script(FakeNode(self), """
            import threading
            busy = threading.Lock()
            import gevent.monkey
            gevent.monkey.patch_all()
            import jatah
            pool = gevent.get_hub().threadpool
            with busy, gevent.Timeout(30):
                for _ in range(pool.maxsize):
                    pool.spawn(lambda: busy.acquire() and busy.release())
                assert jatah.Client(ADDRESS.replace("127.0.0.1", "localhost"), timeout=30).take("api", "ada")
        """)

    def test_child_opens_its_own_connections(self):
        node = FakeNode(self)
        self.script(node, """
            import asyncio, os, jatah
            sync, other = jatah.Client(ADDRESS, timeout=30), jatah.AsyncClient(ADDRESS, timeout=30)
            def take(loop):
                assert sync.take("api", "ada") and loop.run_until_complete(other.take("api", "ada"))
            loop = asyncio.new_event_loop()
            take(loop)
            if os.fork() == 0:
                take(asyncio.new_event_loop())
                os._exit(0)
            assert os.wait()[1] == 0
            take(loop)
            loop.run_until_complete(other.aclose())
        """)
        self.assertEqual((len(node.calls), len(node.connections)), (6, 4))

    def test_loops_in_turn_and_in_threads_leave_nothing_open(self):
        self.script(FakeNode(self), """
            import asyncio, concurrent.futures, gc, jatah
            client = jatah.AsyncClient(ADDRESS, timeout=30)
            with concurrent.futures.ThreadPoolExecutor(3) as pool:
                assert all(pool.map(lambda n: asyncio.run(client.take("api", n)), range(12)))
            del client
            gc.collect()
        """)

    def test_no_file_descriptor_is_no_outage(self):
        self.script(FakeNode(self), """
            import asyncio, contextlib, os, resource, socket, jatah
            loop = asyncio.new_event_loop()
            def take(client):
                return client.take("api", "ada")
            def take_in_loop(client):
                return loop.run_until_complete(client.take("api", "ada"))
            with jatah.Client(ADDRESS, timeout=30) as client:  # completes the imports
                take(client)
            jatah.AsyncClient(ADDRESS)
            resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
            with contextlib.suppress(OSError):
                while True:
                    os.open(os.devnull, os.O_RDONLY)
            for address in ADDRESS, "jatah.test:1":
                for kind, call in (jatah.Client, take), (jatah.AsyncClient, take_in_loop):
                    client = kind(address, timeout=30)
                    for when in "at first", "after an outage":
                        try:
                            raise AssertionError(call(client))
                        except jatah.UnavailableError as error:
                            assert error.must_deny and not error.uncertain, (address, kind, when)
                        assert not client._cluster.unavailable("", False).must_deny
            os._exit(0)
        """)

    @each_client
    def test_lookups_take_longer_than_a_call(self, connect):
        node = FakeNode(self)
        node.mark = {"Jatah-Stopping": "true"}  # so that each call looks the name up
        take = connect(f"jatah.test:{node.server_port}", timeout=0.2)
        for answer in ["127.0.0.1"], socket.gaierror():
            result = mock.Mock(side_effect=[answer] * 1000)

            def slow(_node):
                time.sleep(0.3)
                return result()

            with mock.patch("jatah._lookup.addresses", slow):
                end, allowed = time.monotonic() + PATIENCE, False
                while not allowed and time.monotonic() < end:
                    with suppress(jatah.UnavailableError):
                        allowed = take()
                    if not allowed:
                        time.sleep(0.3)  # no call is waiting when the lookup ends
                self.assertTrue(allowed, answer)

    @each_client
    def test_first_address_refuses(self, connect):
        node = FakeNode(self)
        with resolving("127.0.0.2", "127.0.0.1"):
            self.assertTrue(connect(f"jatah.test:{node.server_port}")())

    @unittest.skipUnless(sys.platform == "linux", "needs a full backlog to drop connections")
    @each_client
    def test_first_address_is_silent(self, connect):
        node = FakeNode(self)
        silent = "127.0.0.2", node.server_port
        with socket.create_server(silent, backlog=0), socket.create_connection(silent):
            with resolving("127.0.0.2", "127.0.0.1"):
                self.assertTrue(connect(f"jatah.test:{node.server_port}", timeout=3)())

    @unittest.skipUnless(sys.platform == "linux", "needs a second loopback address")
    @each_client
    def test_leaves_a_stopping_address_of_a_name(self, connect):
        first = FakeNode(self)
        second = FakeNode(self, "127.0.0.2", first.server_port)
        first.mark = {"Jatah-Stopping": "true", "Connection": "close"}
        with resolving("127.0.0.1", "127.0.0.2"):
            take = connect(f"jatah.test:{first.server_port}")
            self.assertTrue(take() and take() and take())
        self.assertEqual((len(first.calls), len(second.calls)), (1, 2))

    @each_client
    def test_idle_connection_was_closed(self, connect):
        node = FakeNode(self)
        take = connect(node.address)
        take()
        node.connections[0].shutdown(socket.SHUT_RDWR)
        self.assertTrue(take())
        self.assertEqual(len(node.calls), 2)
