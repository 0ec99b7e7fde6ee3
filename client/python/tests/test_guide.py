"""The FastAPI service of the guide, behind a proxy that mounts it at a prefix."""

import re
import unittest
from collections.abc import MutableMapping
from pathlib import Path
from typing import Any

GUIDE = Path(__file__).parents[3] / "docs/how-to/python-and-node.md"


class GuideTest(unittest.IsolatedAsyncioTestCase):
    async def test_only_the_public_routes_are_exempt_under_a_root_path(self) -> None:
        (source,) = re.findall(r"<!-- file: app.py -->\n```python\n(.*?)```", GUIDE.read_text(), re.DOTALL)
        service: dict[str, Any] = {}
        exec(source, service)
        statuses: list[int] = []

        async def send(message: MutableMapping[str, Any]) -> None:
            if "status" in message:
                statuses.append(message["status"])

        for root, path in ("", "/health"), ("/api", "/api/health"), ("/api", "/health"), ("/api", "/api/export"):
            scope = {"type": "http", "method": "GET", "root_path": root, "path": path}
            await service["app"]({**scope, "headers": [], "query_string": b""}, None, send)
        self.assertEqual(statuses, [200, 200, 200, 401])
