"""What the host process can do to a client: fork, patch, run several loops, and resolve a name to a dead address."""

import asyncio
import os
import socket
import ssl
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
import unittest
from contextlib import suppress
from unittest import mock

from fake_node import ALLOWED, PATIENCE, FakeNode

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


class ScriptTest(unittest.TestCase):
    maxDiff = None

    def script(self, node, code):
        """Run code in a new interpreter. Any output, such as a warning, is a failure."""
        dead = "http://127.0.0.1:1"
        done = subprocess.run(
            [sys.executable, "-B", "-c", f"ADDRESS = {node.address!r}\n" + textwrap.dedent(code)],
            env={**os.environ, "http_proxy": dead, "HTTP_PROXY": dead, "no_proxy": "", "NO_PROXY": ""},
            capture_output=True, text=True, timeout=4 * PATIENCE,
        )
        self.assertEqual((done.returncode, done.stdout + done.stderr), (0, ""))


class HostTest(ScriptTest):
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

    def test_gevent_patches_after_the_tls_context_exists(self):
        pem = self.enterContext(tempfile.TemporaryDirectory()) + "/node.pem"
        request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=node -addext subjectAltName=IP:127.0.0.1"
        subprocess.run([*request.split(), "-keyout", pem, "-out", pem], check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(pem)
        node = FakeNode(self)
        node.get_request = lambda: (context.wrap_socket(node.socket.accept()[0], server_side=True), ("127.0.0.1", 0))
        self.script(node, f"""
            import ssl, unittest, warnings, jatah
            trusting, other = ssl.create_default_context(cafile={pem!r}), ssl.create_default_context()
            import gevent.monkey
            with warnings.catch_warnings(action="ignore"):  # about the early import of ssl
                gevent.monkey.patch_all()
            assert jatah.Client(ADDRESS, tls=trusting, timeout=30).take("api", "ada")
            for address, tls in (ADDRESS, other), (ADDRESS.replace("127.0.0.1", "localhost"), trusting):
                with unittest.TestCase().assertRaisesRegex(jatah.UnavailableError, "CERTIFICATE_VERIFY_FAILED"):
                    jatah.Client(address, tls=tls, timeout=30).take("api", "ada")
        """)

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

    def test_child_opens_its_own_streams_and_nothing_stays_open(self):
        node = FakeNode(self)
        node.mark = {"Jatah-Stream": "true"}
        self.script(node, """
            import asyncio, gc, os, warnings, jatah
            warnings.simplefilter("always", ResourceWarning)
            sync, other = jatah.Client(ADDRESS, timeout=30), jatah.AsyncClient(ADDRESS, timeout=30)
            async def take(key):
                for _ in range(3):
                    assert sync.take("api", "sync " + key) and await other.take("api", "async " + key)
                    await other._state().scheduler.drain()  # a stream is opened in the background
            async def parent():
                await take("parent")
                if os.fork() == 0:
                    warnings.simplefilter("ignore")  # about the parent's sockets
                    asyncio.run(take("child"))
                    os._exit(0)
                assert os.wait()[1] == 0
                await take("parent")
            asyncio.run(parent())
            sync.close()
            del sync, other
            gc.collect()
        """)
        uses = {(connection, body["takes"][0]["key"]) for connection, body in node.streamed}
        self.assertEqual((len(node.streamed), len(uses), len(dict(uses))), (10, 4, 4))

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
    def test_error_says_that_the_connection_was_refused(self, connect):
        self.assertRaisesRegex(jatah.UnavailableError, "Connection refused", connect("127.0.0.1:1"))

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


class ProbeTest(ScriptTest):
    """The clients' timeout is far longer than a script may run, so a script that waits for a probe fails."""

    def probe(self, code, first=""):
        """Run code with both clients in an outage. The node never answers a take for the key "hang"."""
        node, hung, end = FakeNode(self), threading.Semaphore(0), threading.Event()
        self.addCleanup(end.set)

        def decide(take):
            if take["key"] == "hang":
                hung.release()
                end.wait()
            elif take["key"] == "until one hangs":
                hung.acquire()
            return ALLOWED

        node.decide = decide
        node.handle_error = lambda *args: None  # the client has hung up
        self.script(node, first + textwrap.dedent("""
            import asyncio, contextvars, os, socket, threading, time, warnings, jatah
            sync, other = jatah.Client(ADDRESS, timeout=9999), jatah.AsyncClient(ADDRESS, timeout=9999)
            def start_probe(client, key=b"hang"):
                client._cluster.unavailable("the cause", False)
                client._cluster.outage._next_probe = 0
                try:
                    raise AssertionError(client._take_or_probe(b'{"key":"%b"}' % key))
                except jatah.UnavailableError as error:
                    assert "the cause" in str(error) and not error.must_deny
            def until_one_hangs():
                with jatah.Client(ADDRESS, timeout=30) as client:
                    client.take("api", "until one hangs")
            def until_probes_end():
                while sync._state.get().probes._running:
                    time.sleep(0.01)
        """) + textwrap.dedent(code))

    def test_exit_during_a_probe(self):
        self.probe("""
            start_probe(sync)
            until_one_hangs()
            async def main():
                start_probe(other)
                await asyncio.to_thread(until_one_hangs)
            asyncio.run(main())
        """)

    def test_exit_during_a_probe_under_gevent(self):
        self.probe("start_probe(sync); until_one_hangs()", first="import gevent.monkey; gevent.monkey.patch_all()")

    def test_hung_lookups_neither_pile_up_nor_delay_the_exit(self):
        self.probe("""
            entered = threading.Event()
            def hang(*args, flags, **kwargs):
                if flags:
                    raise socket.gaierror
                entered.set()
                time.sleep(9999)
            socket.getaddrinfo = hang
            async def main():
                for _ in range(20):
                    start_probe(other)
                await asyncio.to_thread(entered.wait)
            asyncio.run(main())
            for _ in range(20):
                start_probe(sync)
            assert threading.active_count() == 6, threading.enumerate()
        """)

    def test_close_stops_a_probe(self):
        self.probe("""
            with sync:
                start_probe(sync)
                until_one_hangs()
            until_probes_end()
            async def main():
                async with other:
                    start_probe(other)
                    await asyncio.to_thread(until_one_hangs)
                assert len(asyncio.all_tasks()) == 1
            asyncio.run(main())
        """)

    def test_child_that_is_forked_during_probes_ends_the_outage(self):
        self.probe("""
            warnings.filterwarnings("ignore", ".*multi-threaded")
            for _ in range(4):
                start_probe(sync)
                until_one_hangs()
            with sync._cluster.outage._lock.get():
                if os.fork() == 0:
                    import signal
                    signal.alarm(30)
                    start_probe(sync, b"ada")
                    until_probes_end()
                    os._exit(bool(sync._cluster.outage))
            assert os.wait()[1] == 0
        """)

    def test_probe_ends_the_outage_outside_the_context_of_its_request(self):
        self.probe("""
            trace, seen = contextvars.ContextVar("trace", default=None), []
            def traced(function):
                return lambda *args: seen.append(trace.get()) or function(*args)
            threading.Thread.start = traced(threading.Thread.start)
            other._cluster.send = traced(other._cluster.send)
            trace.set("request")
            start_probe(sync, b"ada")
            until_probes_end()
            async def main():
                start_probe(other, b"ada")
                await other._state().scheduler.drain()
                assert seen == [None, None], seen
            asyncio.run(main())
            assert not sync._cluster.outage and not other._cluster.outage
        """)

    def test_request_is_the_probe_if_no_thread_can_start(self):
        with jatah.Client(FakeNode(self).address, timeout=PATIENCE) as client:
            client._cluster.unavailable("", False)
            with mock.patch("jatah._sync_probes.threading", **{"Thread.return_value.start.side_effect": RuntimeError}):
                self.assertTrue(client._take_or_probe(b"{}"))

    def test_take_that_expires_in_the_queue_does_not_hide_the_cause(self):
        with jatah.Client("127.0.0.1:1", timeout=PATIENCE) as client:
            self.assertRaisesRegex(jatah.UnavailableError, "refused", client._take_or_probe, b"{}")
            self.assertIn("refused", str(client._cluster.unavailable("expired", False)))
            self.assertRaisesRegex(jatah.UnavailableError, "refused", client._take_or_probe, b"{}")
