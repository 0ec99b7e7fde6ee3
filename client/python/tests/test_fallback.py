"""The fallback "local" over time, under floods and with threads. The tests move the clock."""

import json
import math
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest import mock

import jatah
from jatah import _local, _monotonic, _wire
from jatah._cluster import Cluster

ENTRIES = 100


def rule(burst, per_second=1, **more):
    return {"buckets": [{"burst": burst, "per_second": per_second}], **more}


class SuspensionTest(unittest.TestCase):
    def test_follows_the_wall_clock_only_forward(self):
        clocks = SimpleNamespace(wall=0.0, time=lambda: clocks.wall, monotonic=lambda: 100.0)
        with mock.patch.multiple(_monotonic, time=clocks, _origin=-100.0, _missed=0.0):
            local = _local.LocalFallback()
            block = {"allowed": False, "blocked": True, "cost": 1, "retry_after_ms": 20_000, "local": rule(3)}
            local.learn({"key": "eve"}, _wire.decision(block, {}))

            def admitted(key):
                return sum(local.decide({"key": key, "cost": 1}, True).wait == 0 for _ in range(10))

            for clocks.wall, want in (0, (3, 0)), (-3600, (0, 0)), (0, (0, 0)), (30, (3, 3)), (0, (0, 0)):
                self.assertEqual((admitted("ada"), admitted("eve")), want, clocks.wall)


class FallbackTest(unittest.TestCase):
    def setUp(self):
        self.now = 1_234_567.0
        modules = "buckets", "cluster", "denials", "local", "middleware", "outage", "wire"
        patches = [mock.patch(f"jatah._{module}.monotonic", lambda: self.now) for module in modules]
        for patch in *patches, mock.patch("jatah._table.MAX_ENTRIES", ENTRIES):
            patch.start()
            self.addCleanup(patch.stop)
        self.local = _local.LocalFallback()

    def learn(self, local, answer=None, **take):
        decision = _wire.decision({"allowed": True, "cost": 1, "local": local, **(answer or {})}, {})
        self.local.learn({"key": "ada", "path": "/", **take}, decision)

    def decide(self, outage=True, **take):
        return self.local.decide({"key": "ada", "path": "/", **take}, outage)

    def admitted(self, **take):
        return sum(self.decide(**take).wait == 0 for _ in range(200))

    def test_exactly_the_burst_passes_at_any_rate(self):
        for per_second in 3.17098e-08, 3.80518e-07, 0.00138889, 0.1, 1.66667, 3, 1e6, 7e9:
            self.learn(rule(77, per_second))
            self.assertEqual(self.admitted(key=str(per_second)), 77, per_second)

    def test_charges_all_buckets_or_none(self):
        self.learn({"buckets": [{"burst": 2, "per_second": 2}, {"burst": 3, "per_second": 0.001}]})
        self.assertEqual(self.decide(cost=3).wait, math.inf)
        self.assertEqual(self.admitted(), 2)
        self.now += 2
        self.assertEqual((self.admitted(cost=2), self.admitted(), self.admitted(cost=0)), (0, 1, 200))

    def test_no_answer_plan_or_spelling_refills_a_bucket(self):
        self.learn(rule(3))
        self.assertEqual(self.admitted(), 3)
        self.learn(rule(3), plan="other")
        self.assertEqual((self.admitted(), self.admitted(plan="other"), self.admitted(key=["ada"])), (0, 0, 0))

    def test_denied_key_waits_and_then_starts_empty(self):
        for blocked in False, True:
            self.learn(rule(10), {"allowed": False, "retry_after_ms": 60_000, "blocked": blocked})
            self.now += 59
            self.assertAlmostEqual(self.decide().wait, 1)
            self.assertEqual(self.decide().blocked, blocked)
            self.now += 1.5
            self.assertEqual(self.admitted(), 1)

    def test_check_is_denied_while_the_key_is_known_to_be_in_debt(self):
        costs = {"empty": 1, "debtor": 0, "refunded": 0}
        for key, cost in costs.items():
            self.learn(rule(10), {"allowed": False, "retry_after_ms": 60_000, "cost": cost}, key=key)
        self.learn(rule(10), {"cost": 0}, key="refunded")
        self.assertEqual([self.admitted(key=key, cost=0) for key in costs], [200, 0, 200])
        self.now += 61
        self.assertEqual(self.admitted(key="debtor", cost=0), 200)

    def test_only_a_paid_admission_ends_an_endless_block(self):
        self.learn({"always": "allow"}, {"allowed": False, "retry_after_ms": None, "blocked": True})
        self.now += 1e9
        self.learn({"always": "allow"}, {"cost": 0}, path="/free")
        self.assertEqual((self.admitted(plan="invented"), self.admitted(key="bob")), (0, 200))
        self.learn({"always": "allow"})
        self.assertEqual(self.admitted(), 200)

    def test_override_and_quota_stay_with_their_takes(self):
        self.learn(rule(3))
        self.learn(rule(9), rate="9/s")
        for key in "vip", "former":
            self.learn(rule(50, override=True), key=key)
        self.learn(rule(4), key="former", plan="small")
        self.assertEqual([self.admitted(key=key) for key in ("ada", "vip", "former")], [3, 50, 3])
        self.assertEqual(self.admitted(key="bob", rate="9/s"), 9)

    def test_malformed_rule_teaches_nothing(self):
        rates = 0, -1, "1", None, math.nan, math.inf, 1e-320
        for local in None, 1, [], {}, {"buckets": []}, {"buckets": [1]}, rule(-1), *(rule(1, rate) for rate in rates):
            self.learn(local)
            self.assertIsNone(self.decide(outage=False), local)
        self.assertEqual(self.admitted(cost=1000), 100)

    def test_flood_is_bounded_and_evicts_nothing_that_matters(self):
        slow = rule(6, 1e-6)
        self.learn(slow, {"allowed": False, "retry_after_ms": 3_600_000, "blocked": True}, key="blocked")
        self.assertEqual(self.admitted(key="empty"), 6)
        for n in range(10 * ENTRIES):
            self.now += 0.01
            if n % (ENTRIES // 2) == 0:
                self.learn(slow, {"cost": 3}, path="/export")
            name = f"{n:1000}"
            self.assertEqual(self.decide(key=name).wait, 0)
            self.learn(slow, {"allowed": False, "retry_after_ms": 10**10, "cost": 2}, key=name, plan=name, path=name)
            self.learn(rule(n, override=True), key=[name, "vip"])
        local = self.local
        for table in local._plans, local._overrides, local._costs, local._denials, local._usage._full_at, local._recent:
            self.assertLessEqual(len(table), ENTRIES)
            self.assertLess(max(map(sys.getsizeof, table)), 200)
        self.assertTrue(self.decide(key="blocked").blocked)
        self.assertEqual((self.admitted(key="empty"), self.admitted(path="/export")), (0, 2))

    def test_threads_share_one_burst_during_evictions(self):
        self.learn(rule(50, override=True))
        table = self.local._usage._full_at
        put = table.put
        table.put = lambda *args: time.sleep(1e-4) or put(*args)  # others run between a take's read and its write
        self.addCleanup(sys.setswitchinterval, sys.getswitchinterval())
        sys.setswitchinterval(1e-6)

        def request(n):
            self.learn(rule(1), {"cost": 2}, key="bob", plan=str(n), path=str(n))
            return self.decide().wait == 0

        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(sum(pool.map(request, range(20 * ENTRIES))), 50)

    def test_outage_paces_its_probes_and_expires(self):
        cluster = Cluster("192.0.2.1:1", "", None, timeout=2)
        cluster.unavailable("refused", False)
        outage = cluster.outage
        for probes in [True, False], [False, False], [True, False]:
            self.assertEqual([outage.claim_probe(), outage.claim_probe()], probes)
            self.now += 0.5
        self.now += 18
        self.assertTrue(outage.is_recent())
        self.now += 1
        self.assertFalse(outage.is_recent())
        cluster.unavailable("refused", False)
        self.assertTrue(outage.is_recent())

    def test_no_earlier_error_keeps_the_notice_out_of_the_log(self):
        answers = [
            jatah.UnavailableError("busy", must_deny=True),
            jatah.UnavailableError('"refused"'),
            jatah.UnavailableError("sampled"),
            _wire.decision({"allowed": False, "blocked": True, "retry_after_ms": None, "local": rule(1)}, {}),
            jatah.UnavailableError("reset"),
        ]
        client, start = SimpleNamespace(take=None, _take_or_probe=mock.Mock(side_effect=answers)), mock.Mock()
        middleware = jatah.WSGIMiddleware(mock.Mock(), client, "api")
        with self.assertLogs("jatah") as logs:
            bodies = [middleware({"REQUEST_METHOD": "GET", "PATH_INFO": f"/{n}"}, start) for n in range(len(answers))]
        texts = [record.getMessage().removeprefix("limit 'api': ") for record in logs.records]
        self.assertEqual(texts, ["busy", f'{_local.GUESSED}: "refused"', f"{_local.LEARNED}: reset"])
        self.assertTrue(json.loads(bodies[-1][0])["blocked"])
