"""The fields of a decision."""

import unittest

from fake_node import ALLOWED, PATIENCE, FakeNode

import jatah


class DecisionTest(unittest.TestCase):
    def test_a_guessed_balance_is_marked(self):
        node = FakeNode(self)
        client = jatah.Client([node.address], timeout=PATIENCE)
        self.addCleanup(client.close)
        self.assertIs(client.take("quota", "ada").guessed, False)
        node.decide = lambda take: {**ALLOWED, "guessed": True}
        self.assertIs(client.take("quota", "ada").guessed, True)
