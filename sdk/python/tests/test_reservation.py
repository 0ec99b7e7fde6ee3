import asyncio
import threading
import unittest
from unittest import mock

from fake_node import ALLOWED, PATIENCE, FakeNode

import jatah


class AsyncTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.node = FakeNode(self)
        self.client = jatah.AsyncClient(self.node.address, timeout=PATIENCE)
        self.addAsyncCleanup(self.client.aclose)

    async def open_stream(self, ttl=300):
        async with self.client.reserve("budget", "ada", 100, ttl=ttl) as reservation:

            async def words():
                try:
                    while True:
                        reservation.used += 1
                        yield "word"
                finally:
                    reservation.used += 10

            return reservation.stream(words())

    async def settlements(self):
        await asyncio.sleep(0)
        await self.client.aclose()
        return [(path, body.get("cost")) for path, body in self.node.calls[1:]]

    async def test_stream_holds_until_it_is_dropped(self):
        stream = await self.open_stream()
        await anext(stream)
        await anext(stream)
        self.assertEqual(await self.settlements(), [])
        del stream
        self.assertEqual(await self.settlements(), [("/v1/commit", 12)])

    async def test_stream_ends_with_its_reader_but_not_with_a_task_that_fetches_a_chunk(self):
        stream = await self.open_stream()

        async def respond():
            await anext(stream)

        await asyncio.ensure_future(anext(stream))
        self.assertEqual(await self.settlements(), [])
        await asyncio.create_task(respond())
        self.assertEqual(await self.settlements(), [("/v1/commit", 12)])

    async def test_stream_that_never_starts_is_cancelled(self):
        await self.open_stream()
        self.assertEqual(await self.settlements(), [("/v1/cancel", None)])

    async def test_stream_ends_with_its_ttl(self):
        stream = await self.open_stream(ttl=0.001)
        await asyncio.sleep(0.002)
        with self.assertRaises(jatah.DeadlineError):
            await anext(stream)
        self.assertEqual(await self.settlements(), [("/v1/cancel", None)])

    async def test_use_after_the_block_is_an_error(self):
        async with self.client.reserve("budget", "ada", 100) as reservation:
            pass
        with self.assertRaisesRegex(jatah.InvalidError, "stream"):
            reservation.used = 1

    async def test_exception_commits_what_was_used(self):
        with self.assertRaises(KeyError):
            async with self.client.reserve("budget", "ada", 100) as reservation:
                reservation.used = 7
                raise KeyError
        self.assertEqual(await self.settlements(), [("/v1/commit", 7)])

    async def test_caller_is_cancelled_during_the_reserve(self):
        loop, task = asyncio.get_running_loop(), asyncio.create_task(self.open_stream())
        self.node.decide = lambda take: loop.call_soon_threadsafe(task.cancel) and ALLOWED
        await asyncio.wait([task])
        self.assertEqual(await self.settlements(), [("/v1/cancel", None)])


class SyncTest(unittest.TestCase):
    def test_stream_holds_until_it_is_closed(self):
        node = FakeNode(self)
        with jatah.Client(node.address, timeout=PATIENCE) as client:
            with client.reserve("budget", "ada", 100) as reservation:

                def words():
                    while True:
                        reservation.used += 1
                        yield "word"

                stream = reservation.stream(words())
            next(stream)
            next(stream)
            self.assertEqual(len(node.calls), 1)
            stream.close()
            stream.close()
        self.assertEqual(node.calls[1:], [("/v1/commit", {"reservation": "r1", "cost": 2})])

    def test_stream_that_is_never_closed_ends_with_its_ttl(self):
        node = FakeNode(self)
        with jatah.Client(node.address, timeout=PATIENCE) as client, mock.patch("threading.Timer") as timer:
            with client.reserve("budget", "ada", 100, ttl=3600) as reservation:

                def words():
                    try:
                        expiry.start()
                        expiry.join(0.05)  # the ttl ends during a read
                        reservation.used += 1
                        yield "word"
                    finally:
                        reservation.used += 10

                stream = reservation.stream(words())
            seconds, expire = timer.call_args.args
            self.assertTrue(3000 < seconds < 3600)
            timer().start.assert_called_once()
            expiry = threading.Thread(target=expire)
            next(stream)
            expiry.join()
            self.assertEqual(node.calls[1:], [("/v1/commit", {"reservation": "r1", "cost": 11})])
            timer().cancel.assert_called()
            self.assertRaises(jatah.DeadlineError, next, stream)
        self.assertEqual(len(node.calls), 2)
