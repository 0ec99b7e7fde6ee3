"""A refund or a charge counts each time that a node receives it, so only one that was not applied may be repeated."""

import asyncio
import threading
import time
import unittest

from fake_node import ALLOWED, PATIENCE, FakeNode

import jatah

PROBLEM = "urn:jatah:problem:"
SHORT = 0.3  # seconds, for the tests that wait for a timeout


def hang_up():
    raise ConnectionAbortedError


class Corrections:
    """The client has two nodes. Whichever node it asks first fails, so that either could receive a repetition."""

    async def correct(self, op, first_answer, timeout=PATIENCE):
        self.nodes = [FakeNode(self), FakeNode(self)]
        call = self.connect([node.address for node in self.nodes], timeout)
        await call("charge", "api", "warm-up")  # HTTP libraries repeat some requests on a connection that was reused
        answers = [first_answer]
        for node in self.nodes:
            node.calls.clear()
            node.decide = lambda take: answers.pop()() if answers else ALLOWED
            node.handle_error = lambda *args: None  # a failed handler closes its connection
        return await call(op, "api", "ada")

    def received(self, op):
        return sorted(len(node.bodies(op)) for node in self.nodes)

    async def assert_uncertain_and_sent_once(self, first_answer, timeout=PATIENCE):
        for op in "charge", "refund":
            with self.subTest(op):
                with self.assertRaises(jatah.UnavailableError) as caught:
                    await self.correct(op, first_answer, timeout)
                self.assertTrue(caught.exception.uncertain)
                self.assertEqual(self.received(op), [0, 1])

    async def test_closed_connection_is_uncertain(self):
        await self.assert_uncertain_and_sent_once(hang_up)

    async def test_timeout_is_uncertain(self):
        test_ended = threading.Event()
        self.addCleanup(test_ended.set)
        await self.assert_uncertain_and_sent_once(lambda: test_ended.wait() and ALLOWED, SHORT)

    async def test_silent_owner_is_uncertain(self):
        await self.assert_uncertain_and_sent_once(lambda: {"type": PROBLEM + "unavailable", "status": 503})

    async def test_503_of_a_proxy_is_uncertain(self):
        await self.assert_uncertain_and_sent_once(lambda: {"type": "about:blank", "status": 503})

    async def test_late_response_is_awaited(self):
        for op in "charge", "refund":
            with self.subTest(op):
                self.assertTrue(await self.correct(op, lambda: time.sleep(2 * SHORT) or ALLOWED, SHORT))
                self.assertEqual(self.received(op), [0, 1])

    async def test_call_that_was_not_applied_is_repeated(self):
        for problem in {"type": PROBLEM + "not-ready"}, {"type": PROBLEM + "unavailable", "reason": "no-owner"}:
            for op in "charge", "refund":
                with self.subTest(op, **problem):
                    self.assertTrue(await self.correct(op, lambda: {**problem, "status": 503}))
                    self.assertEqual(self.received(op), [1, 1])

    async def test_burst_may_be_huge(self):
        node = FakeNode(self)
        await self.connect([node.address], PATIENCE)("charge", "api", "ada", quota=jatah.Quota(burst=10**30))
        self.assertEqual(node.bodies("charge")[0]["burst"], 2**63 - 1)

    async def test_idempotency_key_is_an_error(self):
        call = self.connect(["127.0.0.1:1"], PATIENCE)
        for op, args in ("take", ["api", "ada"]), ("take_all", [[jatah.Take("api", "ada")]]):
            with self.assertRaisesRegex(TypeError, "idempotency_key"):
                await call(op, *args, idempotency_key="k")


class SyncTest(Corrections, unittest.IsolatedAsyncioTestCase):
    def connect(self, addrs, timeout):
        client = jatah.Client(addrs, timeout=timeout)
        self.addCleanup(client.close)
        return lambda op, *args, **options: asyncio.to_thread(getattr(client, op), *args, **options)


class AsyncTest(Corrections, unittest.IsolatedAsyncioTestCase):
    def connect(self, addrs, timeout):
        client = jatah.AsyncClient(addrs, timeout=timeout)
        self.addAsyncCleanup(client.aclose)
        return lambda op, *args, **options: getattr(client, op)(*args, **options)

    async def test_charge_outlives_its_caller(self):
        node = FakeNode(self)
        async with jatah.AsyncClient(node.address, timeout=PATIENCE) as client:
            caller = asyncio.create_task(client.charge("api", "ada", 7))
            await asyncio.sleep(0)
            caller.cancel()
        self.assertEqual(node.bodies("charge"), [{"limit": "api", "key": "ada", "cost": 7}])
