"""Usage: flask_app.py jatah|Flask-Limiter ADDRESS PORT

Serves Flask behind a limit for each value of the header X-User. /cpu returns the microseconds of CPU time so far.
"""
import sys
import time

import flask
import flask_limiter
import gunicorn.app.base
import jatah

from limiters import TIMEOUT

peer, address, port = sys.argv[1:]
app = flask.Flask(__name__)
app.add_url_rule("/", "hello", lambda: {"hello": "world"})
app.add_url_rule("/cpu", "cpu", lambda: str(time.process_time() * 1e6))


class Server(gunicorn.app.base.BaseApplication):
    def load_config(self):
        self.cfg.set("bind", f"127.0.0.1:{port}")
        self.cfg.set("threads", 8)
        self.cfg.set("control_socket_disable", True)  # both servers would use the same path

    def load(self):
        if peer == "Flask-Limiter":
            flask_limiter.Limiter(lambda: flask.request.headers["X-User"], app=app, default_limits=["100/minute"],
                                  storage_uri=f"redis://{address}", headers_enabled=True)
            return app
        client = jatah.Client(address, timeout=TIMEOUT)
        return jatah.WSGIMiddleware(app, client, "api", key=lambda environ: environ["HTTP_X_USER"])


Server().run()
