"""A node that answers as a test tells it to. The behaviour with real nodes is tested in test/external/clients."""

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
        self.streamed = []  # the connection and body of each batch on a stream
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

    def do_GET(self):
        """Serve a stream."""
        self.send_response_only(101)
        self.end_headers()
        self.write_frame({"seed": 1, "owns": ""})
        while head := self.rfile.read(4):
            body = json.loads(self.rfile.read(int.from_bytes(head, "big")))
            self.server.streamed.append((self.connection, body))
            self.write_frame({"results": [self.server.decide(take) for take in body["takes"]]})

    def write_frame(self, body):
        data = json.dumps(body).encode()
        self.wfile.write(len(data).to_bytes(4, "big") + data)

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
