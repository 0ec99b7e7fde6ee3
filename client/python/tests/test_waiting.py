import asyncio
import unittest

from fake_node import ALLOWED, PATIENCE, FakeNode

import jatah


class WaitTest(unittest.IsolatedAsyncioTestCase):
    async def test_heir_books_only_what_is_missing(self):
        node, loop = FakeNode(self), asyncio.get_running_loop()
        async with jatah.AsyncClient(node.address, timeout=PATIENCE) as client:
            head, same, dearer = (asyncio.create_task(client.wait("api", "ada", cost)) for cost in (5, 2, 4))
            node.decide = lambda take: loop.call_soon_threadsafe(head.cancel) and ALLOWED
            self.assertTrue(await same and await dearer)
        self.assertTrue(head.cancelled())
        self.assertEqual([body["cost"] for body in node.bodies("take")], [5, 1])
