"""What is particular to Python's permits. The scenarios in test/external/clients have the rest."""

import asyncio
import math
import pickle
import signal
import threading
import time
import unittest
from contextlib import AsyncExitStack
from unittest import mock

from fake_node import ALLOWED, PATIENCE, FakeNode

import jatah

GRANT = {**ALLOWED, "permit": "p1", "expires_in_ms": 3600_000}
DENIAL = {"allowed": False, "limit": "jobs", "retry_after_ms": 100, "status": 429}
UNKNOWN = {"type": "urn:jatah:problem:unknown-permit", "status": 404}
NOT_READY = {"type": "urn:jatah:problem:not-ready", "status": 503}


async def until(holds):
    async with asyncio.timeout(PATIENCE):
        while not holds():  # noqa: ASYNC110
            await asyncio.sleep(0.005)


class Permits:
    def setUp(self):
        self.node = FakeNode(self)
        self.node.decide = lambda body: GRANT
        self.log = self.enterContext(mock.patch("jatah._permits.log"))

    def grant_after_hang_up(self, body):
        """The grant was on its way when the client closed its direction."""
        if "max_wait_ms" in body:
            self.node.connections[-1].recv(1)
        return GRANT

    async def test_error_of_the_block_releases(self):
        with self.assertRaises(KeyError):
            async with AsyncExitStack() as block:
                permit = await self.enter(block, plan="pro", max=3)
                raise KeyError
        self.assertEqual(self.node.calls, [
            ("/v1/acquire", {"limit": "jobs", "key": "ada", "plan": "pro", "max": 3}),
            ("/v1/release", {"limit": "jobs", "key": "ada", "permit": "p1"}),
        ])
        self.assertFalse(permit.lost.is_set())

    async def test_no_block_runs_without_a_permit(self):
        for answer, error in (DENIAL, jatah.DeniedError), (NOT_READY, jatah.UnavailableError), (ALLOWED, jatah.Error):
            self.node.decide = lambda body, answer=answer: answer
            with self.subTest(error), self.assertRaises(error) as caught:
                await self.enter(AsyncExitStack())
            self.assertEqual(str(pickle.loads(pickle.dumps(caught.exception))), str(caught.exception))

    async def test_wait_that_is_not_asked_for_clearly(self):
        for options in {"timeout": 5}, {"wait": 5}, {"wait": True, "timeout": math.nan}, {"max": "3"}:
            with self.subTest(**options), self.assertRaises(jatah.InvalidError):
                await self.enter(AsyncExitStack(), **options)
        self.assertEqual(self.node.calls, [])

    async def test_deadline_names_the_last_failure(self):
        self.node.decide = lambda body: {"status": 500}
        with self.assertRaises(jatah.DeadlineError) as caught:
            await self.enter(AsyncExitStack(), wait=True, timeout=0.5)
        self.assertIsInstance(caught.exception.__cause__, jatah.UnavailableError)

    async def test_failed_release_is_repeated_and_raises_nothing(self):
        self.enterContext(mock.patch("jatah._permits.RETRY", 0.01))
        async with AsyncExitStack() as block:
            await self.enter(block)
            self.node.decide = lambda body: NOT_READY
        self.log.warning.assert_called_once()
        released = threading.Event()
        self.node.decide = lambda body: released.set() or {"released": True}
        await until(released.is_set)

    async def test_loss_is_seen_before_any_timer_has_run(self):
        async with AsyncExitStack() as block:
            permit = await self.enter(block)
            self.assertFalse(permit.lost.is_set())
            with mock.patch("jatah._permits.monotonic", return_value=time.monotonic() + 7200):
                self.assertTrue(permit.lost.is_set())
        self.assertTrue(permit.lost.is_set())

    async def test_loss_wakes_a_waiter(self):
        for name, renewal in ("forgotten", UNKNOWN), ("unreachable", NOT_READY):
            with self.subTest(name):
                self.node.decide = lambda body, r=renewal: r if "permit" in body else GRANT | {"expires_in_ms": 300}
                async with AsyncExitStack() as block:
                    permit = await self.enter(block, wait=True)
                    self.assertTrue(await self.wait_for(permit.lost))
                    self.node.decide = lambda body: GRANT

    async def test_crowd_leaves_connections_for_other_calls(self):
        self.enterContext(mock.patch("jatah._permits.MAX_WAITS", 3))
        self.enterContext(mock.patch("jatah._sync_transport.MAX_UNBATCHED", 2))
        self.enterContext(mock.patch("jatah._async_transport.MAX_UNBATCHED", 2))
        free = threading.Event()
        self.addCleanup(free.set)

        def decide(body):
            if body["key"] != "crowded" or "permit" in body:
                return GRANT
            return free.wait() and GRANT if "max_wait_ms" in body else DENIAL

        async def job(key):
            async with AsyncExitStack() as block:
                await self.enter(block, key, wait=True)

        self.node.decide = decide
        crowd = asyncio.gather(*(job("crowded") for _ in range(4)))
        await until(lambda: len(self.node.calls) == 4)
        await asyncio.wait_for(job("ada"), PATIENCE / 4)
        self.assertEqual(sum("max_wait_ms" in body for body in self.node.bodies("acquire")), 3)
        free.set()
        await asyncio.wait_for(crowd, PATIENCE)
        self.assertEqual(len(self.node.bodies("release")), 5)


class SyncTest(Permits, unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        super().setUp()
        self.client = self.enterContext(jatah.Client(self.node.address, timeout=PATIENCE))

    async def enter(self, block, key="ada", **options):
        return await asyncio.to_thread(block.enter_context, self.client.permit("jobs", key, **options))

    async def wait_for(self, event):
        return event.wait(PATIENCE)

    def test_interrupt_releases_a_grant_on_its_way(self):
        def interrupt(body):
            if "max_wait_ms" in body:
                signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
            return self.grant_after_hang_up(body)

        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        self.node.decide = interrupt
        with self.assertRaises(KeyboardInterrupt), self.client.permit("jobs", "ada", wait=True):
            self.fail("the block has run")
        self.assertEqual(len(self.node.bodies("release")), 1)

    def test_length_of_a_pause(self):
        self.node.decide = lambda body: {"paused": True}
        for seconds in 1.0001, -5, math.inf:
            self.client.pause("api", "ada", seconds)
        self.assertEqual([body["for_ms"] for body in self.node.bodies("pause")], [1001, 0, 86_400_000])
        for seconds in "30", None, math.nan:
            self.assertRaises(jatah.InvalidError, self.client.pause, "api", "ada", seconds)


class AsyncTest(Permits, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.client = await self.enterAsyncContext(jatah.AsyncClient(self.node.address, timeout=PATIENCE))

    async def enter(self, block, key="ada", **options):
        return await block.enter_async_context(self.client.permit("jobs", key, **options))

    async def wait_for(self, event):
        return await asyncio.wait_for(event.wait(), PATIENCE)

    async def job(self, **options):
        async with self.client.permit("jobs", "ada", **options):
            await asyncio.sleep(PATIENCE)

    async def test_cancellation_releases_a_grant_on_its_way(self):
        self.node.decide = self.grant_after_hang_up
        job = asyncio.create_task(self.job(wait=True))
        await until(lambda: self.node.calls)
        job.cancel()
        await asyncio.wait([job])
        self.assertTrue(job.cancelled())
        self.assertEqual(len(self.node.bodies("release")), 1)

    async def test_repeated_cancellation_at_any_moment_leaks_nothing(self):
        for turns in range(60):
            job = asyncio.create_task(self.job(wait=turns % 2 == 0))
            for _ in range(turns):
                await asyncio.sleep(0)
            while job.cancel():  # noqa: ASYNC110
                await asyncio.sleep(0)
        await self.client.aclose()
        await until(lambda: 0 < len(self.node.bodies("acquire")) == len(self.node.bodies("release")))

    async def test_aclose_does_not_wait_for_the_block(self):
        async with self.client.permit("jobs", "ada"):
            await asyncio.wait_for(self.client.aclose(), PATIENCE)

    def test_end_of_the_loop_releases(self):
        async def main():
            self.running = asyncio.create_task(self.job())
            await until(lambda: len(self.node.calls) > 1)  # a renewal

        self.node.decide = lambda body: GRANT | {"expires_in_ms": 1500}
        loop = threading.Thread(target=asyncio.run, args=[main()])
        loop.start()
        loop.join(PATIENCE)
        self.assertEqual(len(self.node.bodies("release")), 1)
