"""A client's own overload must not look like an outage, and must not hide one. The tests move the clock."""

import asyncio
import threading
import unittest
from unittest import mock

from fake_node import ALLOWED, PATIENCE, FakeNode

import jatah
from jatah._clock import Clock
from jatah._cluster import Call, Cluster, Failure, Lookup
from jatah._kinds import TAKE

TIMEOUT = 1000


class Backlog:
    """One take is at the node, and a second one joins the queue 0.3 timeouts later."""

    async def asyncSetUp(self):
        self.now = 0
        self.start_patch(mock.patch.object(Clock, "now", lambda clock: self.now))
        self.start_patch(mock.patch.dict(TAKE.__dict__, in_flight=1))
        self.node, self.answer = FakeNode(self), threading.Event()
        self.node.decide = lambda take: self.answer.wait() and ALLOWED
        self.node.handle_error = lambda *args: None  # the client may have hung up
        self.addCleanup(self.answer.set)
        self.take, queue = self.connect()
        self.first = asyncio.create_task(self.take("api", "first"))
        await self.until(lambda: self.node.calls)
        self.now = 0.3 * TIMEOUT
        self.second = asyncio.create_task(self.take("api", "second"))
        await self.until(lambda: queue)

    def start_patch(self, patch):
        patch.start()
        self.addCleanup(patch.stop)

    async def until(self, condition):
        for _ in range(PATIENCE * 100):
            if condition():
                return
            await asyncio.sleep(0.01)
        self.fail("the client made no progress")

    async def failure(self, take):
        await self.until(take.done)
        self.assertIsInstance(take.exception(), jatah.UnavailableError)
        return {"uncertain": take.exception().uncertain, "must_deny": take.exception().must_deny}

    async def test_take_with_half_of_its_time_is_sent(self):
        self.now = 0.75 * TIMEOUT
        self.answer.set()
        self.assertTrue(await self.first and await self.second)

    async def test_take_with_less_is_denied_unsent(self):
        self.now = 0.85 * TIMEOUT
        self.answer.set()
        self.assertTrue(await self.first)
        self.assertEqual(await self.failure(self.second), {"uncertain": False, "must_deny": True})
        self.assertEqual(len(self.node.calls), 1)

    async def test_backlog_behind_a_hung_node_gets_the_fallback(self):
        self.now = 1.05 * TIMEOUT
        self.assertEqual(await self.failure(self.first), {"uncertain": True, "must_deny": False})
        self.assertEqual(await self.failure(self.second), {"uncertain": False, "must_deny": False})

    async def test_full_queue_is_denied_even_after_an_outage(self):
        self.now = 1.05 * TIMEOUT
        self.assertFalse((await self.failure(self.first))["must_deny"])
        self.start_patch(mock.patch("jatah._batch.MAX_QUEUED", 0))
        third = asyncio.create_task(self.take("api", "third"))
        self.assertEqual(await self.failure(third), {"uncertain": False, "must_deny": True})

    async def asyncTearDown(self):
        self.answer.set()
        await asyncio.gather(self.first, self.second, return_exceptions=True)


class SyncBacklogTest(Backlog, unittest.IsolatedAsyncioTestCase):
    def connect(self):
        client = jatah.Client(self.node.address, timeout=TIMEOUT)
        self.addCleanup(client.close)
        return lambda *args: asyncio.to_thread(client.take, *args), client._state.get().batcher._queue


class AsyncBacklogTest(Backlog, unittest.IsolatedAsyncioTestCase):
    def connect(self):
        client = jatah.AsyncClient(self.node.address, timeout=TIMEOUT)
        self.addAsyncCleanup(client.aclose)
        return client.take, client._state().batcher._queue


class BusyTest(unittest.TestCase):
    def test_charge_that_never_gets_a_connection_is_no_outage(self):
        cluster, clock = Cluster("192.0.2.1:1", "", None, TIMEOUT), mock.Mock(now=lambda: now)
        steps, result, now = cluster.send(Call("/v1/charge", b"{}", 10, persistent=True), clock), None, 0
        with self.assertRaises(jatah.UnavailableError):
            while True:
                step, now = steps.send(result), now + 1
                result = ["192.0.2.1"] if isinstance(step, Lookup) else Failure("", sent=False, busy=True)
        self.assertTrue(cluster.overloaded("").must_deny)
