"""What a user gets: the built package, and the examples of its documentation with real frameworks and tools."""

import re
import shutil
import subprocess
import sys
import tempfile
import unittest
import uuid
import zipfile
from pathlib import Path
from unittest import mock

from fake_node import ALLOWED, PATIENCE, FakeNode
from fastapi import WebSocket, WebSocketDisconnect
from fastapi.testclient import TestClient
from hypercorn.middleware import AsyncioWSGIMiddleware

import jatah

PACKAGE = Path(__file__).resolve().parents[1]
ROOT = PACKAGE.parents[1]


def example(page, text):
    """Return the first Python block of a page that contains the text."""
    return next(code for code in re.findall("```python\n(.*?)```", page.read_text(), re.S) if text in code)


class PackageTest(unittest.TestCase):
    def setUp(self):
        self.copy = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.copy)
        leftovers = shutil.ignore_patterns(".*", "build", "dist", "*.egg-info")
        shutil.copytree(PACKAGE, self.copy, ignore=leftovers, dirs_exist_ok=True)

    def run_module(self, *args):
        done = subprocess.run([sys.executable, "-m", *args], cwd=self.copy, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_archives_have_the_licence_and_no_tests(self):
        self.run_module("build", "--no-isolation")  # builds the wheel from the source archive
        with zipfile.ZipFile(*self.copy.glob("dist/*.whl")) as wheel:
            licences = [wheel.read(name) for name in wheel.namelist() if name.endswith("/LICENSE")]
        self.assertTrue(licences == [(ROOT / "LICENSE").read_bytes()], "copy LICENSE from the repository's root")
        self.assertNotIn("tests/", (self.copy / "jatah.egg-info/SOURCES.txt").read_text())

    def test_estimate_of_the_readme_passes_mypy(self):
        names = "app", "model", "current_user", "Depends", "Response"
        code = "import jatah, typing\nclient: jatah.AsyncClient\n" + "".join(f"{name}: typing.Any\n" for name in names)
        code += example(PACKAGE / "README.md", "client.refund(")
        self.run_module("mypy", "--check-untyped-defs", "--follow-imports=silent", "--no-site-packages", "-c", code)


class GuideTest(unittest.TestCase):
    def setUp(self):
        self.node, self.service = FakeNode(self), {}
        with mock.patch("jatah.AsyncClient", return_value=jatah.AsyncClient(self.node.address, timeout=PATIENCE)):
            exec(example(ROOT / "docs/how-to/python-and-node.md", "FastAPI()"), self.service)

    def keys(self):
        return [take["key"] for body in self.node.bodies("batch") for take in body["takes"]]

    def test_websockets_are_authenticated_and_limited(self):
        @self.service["app"].websocket("/ws")
        async def greet(socket: WebSocket):
            await socket.accept()
            await socket.send_text("hello")

        def opens(secret):
            try:
                with web.websocket_connect("/ws", headers={"X-Api-Key": secret}) as socket:
                    return socket.receive_text() == "hello"
            except WebSocketDisconnect:
                return False

        self.node.decide = mock.Mock(side_effect=[ALLOWED, {"allowed": False}])
        with TestClient(self.service["app"]) as web:
            self.assertEqual([opens("guess"), opens("ada-secret"), opens("ada-secret")], [False, True, False])
            self.assertEqual([web.get(path).status_code for path in ("/", "/health")], [401, 200])
        self.assertEqual(self.keys(), ["ada", "ada"])

    def test_uuid_is_the_same_key_as_its_text(self):
        text = "0b9c1c5e-6f0a-4d3b-9a57-2f1d8e7c4a10"
        self.service["ACCOUNTS"]["ada-secret"]["id"] = uuid.UUID(text)
        with TestClient(self.service["app"]) as web:
            self.assertEqual(web.get("/", headers={"X-Api-Key": "ada-secret"}).status_code, 200)
        self.assertEqual(self.keys(), [text])


class HypercornTest(unittest.TestCase):
    def test_preflight_in_wsgi_mode(self):
        def app(environ, start_response):
            start_response("200 OK", [("Access-Control-Allow-Origin", "*")])
            return [b"dropped"]

        web = TestClient(AsyncioWSGIMiddleware(jatah.WSGIMiddleware(app, jatah.Client("127.0.0.1:1"), "api")))
        response = web.options("/", headers={"Origin": "https://example.com", "Access-Control-Request-Method": "PUT"})
        self.assertEqual((response.status_code, response.content), (200, b""))
        self.assertEqual(response.headers["Access-Control-Allow-Origin"], "*")
