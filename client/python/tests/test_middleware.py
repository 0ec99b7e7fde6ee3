"""The parts of the middleware that keep state or parse text."""

import asyncio
import unittest
from unittest import mock

import jatah
from jatah import _asgi, _denials, _headers, _responses, _wire


class MiddlewareTest(unittest.TestCase):
    def test_address_key(self):
        for address, key in {
            "192.0.2.1": "192.0.2.1",
            "192.0.2.1:80": "192.0.2.1",
            "::ffff:192.0.2.1": "192.0.2.1",
            "64:ff9b::192.0.2.1": "192.0.2.1",
            "2001:DB8:1:2::9": "2001:db8:1:2::/64",
            "[2001:db8:0:2::9]:443": "2001:db8:0:2::/64",
            "fe80::1%eth0": "fe80::/64",
            "::1": "::/64",
            "192.0.2": "unknown",
            "a\0b": "unknown",
            "": "unknown",
            None: "unknown",
        }.items():
            self.assertEqual(jatah.address_key(address), key, address)

    def test_wsgi_path_is_relative_to_the_mount_and_encoded_again(self):
        client = mock.Mock(take=None, **{"_take_or_probe.return_value": _wire.decision({"allowed": True}, {})})
        environ = {"REQUEST_METHOD": "GET", "SCRIPT_NAME": "/x", "PATH_INFO": "/a%?#\xe9"}
        jatah.WSGIMiddleware(mock.Mock(), client, "api")(environ, None)
        self.assertIn(b'"/a%25%3F%23%E9"', client._take_or_probe.call_args.args[0])

    def test_asgi_path_is_relative_to_the_root_path(self):
        for path, routed in {"/api/export": b"/export", "/export": b"/export", "/apis": b"/apis", "/api": b""}.items():
            self.assertEqual(_asgi.path_of({"root_path": "/api", "path": path}), routed)

    def test_handshake_is_closed_if_the_server_cannot_send_a_response(self):
        client = mock.Mock(_take_or_probe=lambda take: _wire.decision({"retry_after_ms": 1000}, {}))
        send = mock.AsyncMock()
        scope = {"type": "websocket", "path": "/", "headers": []}
        asyncio.run(jatah.ASGIMiddleware(None, client, "api")(scope, None, send))
        send.assert_awaited_once_with({"type": "websocket.close"})

    def test_only_a_server_with_an_ip_address_can_lose_the_visitors(self):
        for server in ("192.0.2.1", 80), ("/run/app.sock", None), ("testserver", 80), None:
            request = _asgi.read({"path": "/", "headers": [], "client": None, "server": server})
            self.assertEqual(request.lost_address, server == ("192.0.2.1", 80), server)

    def test_denial_counts_down_for_at_most_a_second(self):
        headers = {"Retry-After": "3", "RateLimit": '"api";r=0;t=3', "X-RateLimit-Reset": "3"}
        denial = _wire.decision({"retry_after_ms": 2250, "reset_after_ms": 60_000}, headers)
        denials = _denials.Denials()
        denials.add(b"take", denial)
        with mock.patch("jatah._denials.monotonic", lambda: denial.received + 0.5):
            later = denials.get(b"take").headers
            self.assertIsNone(denials.get(b"another take"))
        self.assertEqual(later, {"retry-after": "2", "ratelimit": '"api";r=0;t=2', "x-ratelimit-reset": "2"})
        with mock.patch("jatah._denials.monotonic", lambda: denial.received + 1.01):
            self.assertIsNone(denials.get(b"take"))

    def test_denial_has_the_cost_and_names_the_limit_only_beside_its_headers(self):
        for headers, end in [
            ({"RateLimit": '"api";r=0;t=3'}, b'"cost":7,"violated":["api"],"retry_after_ms":2250}\n'),
            ({"Retry-After": "3"}, b'"cost":7,"retry_after_ms":2250}\n'),
        ]:
            body = _responses.denial(_wire.decision({"cost": 7, "retry_after_ms": 2250}, headers), "api", "").body
            self.assertTrue(body.endswith(end), body)

    def test_tighter_member_of_the_same_name_wins(self):
        wide = {"ratelimit": '"a,b";r=9;t=1', "ratelimit-policy": '"a,b";q=10', "x-ratelimit-remaining": "9"}
        tight = {"ratelimit": '"a,b";r=2;t=1', "ratelimit-policy": '"a,b";q=3', "x-ratelimit-remaining": "2"}
        for ours, theirs in (wide, tight), (tight, wide):
            self.assertCountEqual(_headers.merge(ours, [*theirs.items()]), tight.items())

    def test_a_legacy_policy_gives_way_to_the_applications(self):
        ours = {"ratelimit-policy": "30;w=10"}
        self.assertEqual(_headers.merge(ours, []), [*ours.items()])
        self.assertEqual(_headers.merge(ours, [("RateLimit-Policy", "3;w=1")]), [("RateLimit-Policy", "3;w=1")])

    def test_a_legacy_policy_describes_the_tightest_limit(self):
        def legacy(limit, remaining, policy=None):
            headers = {"ratelimit-limit": limit, "ratelimit-remaining": remaining, "ratelimit-policy": policy}
            return {name: value for name, value in headers.items() if value}

        wide = legacy("100", "99", "100;w=60")
        for tight in legacy("2", "1", "2;w=3600"), legacy("100", "1", "100;w=3600"), legacy("2", "1"):
            for ours, theirs in (wide, tight), (tight, wide):
                self.assertCountEqual(_headers.merge(ours, [*theirs.items()]), tight.items())
        for own in "3;w=1", "100;w=60, 2;w=3600":
            merged = _headers.merge(legacy("2", "1", "2;w=3600"), [*legacy("100", "99", own).items()])
            self.assertCountEqual(merged, legacy("2", "1", own).items())

    def test_a_member_in_draft_12_is_compared_too(self):
        ours = '"api";r=5;t=9'
        for theirs, wins in ('"api";a=2;w=1', True), ('"api";a=5;w=60', True), ('"api";a=5;w=1', False):
            merged = _headers.merge({"ratelimit": ours}, [("RateLimit", theirs)])
            self.assertEqual(merged, [("ratelimit", theirs if wins else ours)])

    def test_of_two_empty_limits_the_later_reset_wins(self):
        soon, late = ({"x-ratelimit-remaining": "0", "x-ratelimit-reset": reset} for reset in ("9", "60"))
        for ours, theirs in (soon, late), (late, soon):
            self.assertCountEqual(_headers.merge(ours, [*theirs.items()]), late.items())
