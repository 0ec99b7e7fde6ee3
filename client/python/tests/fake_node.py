"""A node that answers as a test tells it to. The behaviour with real nodes is tested in test/clients."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

ALLOWED = {"allowed": True, "remaining": 1, "source": "owner"}
PATIENCE = 30  # seconds, for what should happen at once


class FakeNode(ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self, test, host="127.0.0.1", port=0):
        super().__init__((host, port), Handler)
        self.address = f"{host}:{self.server_port}"
        self.calls = []  # the path and body of each request
        self.connections = []
        self.mark = {}  # headers for each response
        self.decide = lambda take: ALLOWED
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)

    def bodies(self, op):
        return [body for path, body in self.calls if path == f"/v1/{op}"]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def setup(self):
        super().setup()
        self.server.connections.append(self.connection)

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.calls.append((self.path, body))
        if self.path == "/v1/batch":
            answer = {"results": [self.server.decide(take) for take in body["takes"]]}
        else:
            answer = self.server.decide(body)
        data = json.dumps(answer).encode()
        self.send_response_only(answer.get("status", 200))  # only a problem has that field
        for name, value in {**self.server.mark, "Content-Length": len(data)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)
