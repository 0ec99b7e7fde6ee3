"""What a client adds to the traces and error reports of a service. Both libraries patch the whole process."""

import textwrap

from fake_node import FakeNode
from test_host import ScriptTest

# `serve` sends 30 requests through the middleware of a client, each within `span`, and waits for its probes.
SERVICE = """
import asyncio, logging, time, jatah
logging.getLogger("jatah").addHandler(logging.NullHandler())
jatah._middleware.LOG_INTERVAL = 9999

async def serve(kind, address, span, probing=False):
    client, served = kind(address, timeout=30), []
    async def app(*args):
        served.append(True)
    if kind is jatah.Client:
        wsgi = jatah.WSGIMiddleware(lambda *args: served.append(True), client, "api")
    else:
        asgi = jatah.ASGIMiddleware(app, client, "api")
    for _ in range(30):
        if probing:
            client._cluster.outage = jatah._outage.Outage(30, "a new outage starts a probe at once")
        with span(name="request"):
            if kind is jatah.Client:
                wsgi({"REQUEST_METHOD": "GET"}, None)
                while client._state.get().probes._running:
                    time.sleep(0.001)
            else:
                await asgi({"type": "http", "path": "/", "headers": []}, None, None)
                await client._state().scheduler.drain()
    assert len(served) == 30, served
    if kind is jatah.AsyncClient:
        await client.aclose()  # or aiohttp reports its session whenever the garbage collector finds it
"""


class MonitoringTest(ScriptTest):
    def monitor(self, code):
        node = FakeNode(self)
        self.script(node, SERVICE + textwrap.dedent(code))
        self.assertEqual(len(node.calls), 120)  # 30 takes and 30 probes of each client

    def test_opentelemetry_gets_one_trace_for_each_request(self):
        self.monitor("""
            from opentelemetry.instrumentation.aiohttp_client import AioHttpClientInstrumentor
            from opentelemetry.sdk.trace import SpanProcessor, TracerProvider
            class Roots(SpanProcessor):
                def on_start(self, span, parent_context=None):
                    if span.parent is None:
                        traces.append(span.name)
            provider = TracerProvider()
            provider.add_span_processor(Roots())
            AioHttpClientInstrumentor().instrument(tracer_provider=provider)
            for kind in jatah.Client, jatah.AsyncClient:
                for probing in False, True:
                    traces = []
                    asyncio.run(serve(kind, ADDRESS, provider.get_tracer("app").start_as_current_span, probing))
                    assert traces == ["request"] * 30, (kind, probing, traces)
        """)

    def test_sentry_gets_one_trace_for_each_request_and_only_the_logged_errors(self):
        self.monitor("""
            import sentry_sdk
            from logging import ERROR
            from sentry_sdk.integrations.aiohttp import AioHttpIntegration
            from sentry_sdk.integrations.asyncio import AsyncioIntegration
            from sentry_sdk.integrations.logging import LoggingIntegration
            traces, errors, dead = [], [], "127.0.0.1:1"
            class Collect(sentry_sdk.Transport):
                def capture_envelope(self, envelope):
                    errors.extend(item.get_event().get("logger") for item in envelope.items if item.type == "event")
            async def main():
                sentry_sdk.init(
                    "http://key@127.0.0.1:1/1", transport=Collect, traces_sampler=lambda root: traces.append(root) or 1,
                    integrations=[AioHttpIntegration(), AsyncioIntegration(), LoggingIntegration(event_level=ERROR)],
                    auto_enabling_integrations=False,
                )
                for kind in jatah.Client, jatah.AsyncClient:
                    for address, probing in (ADDRESS, False), (ADDRESS, True), (dead, False), (dead, True):
                        del traces[:], errors[:]
                        await serve(kind, address, sentry_sdk.start_span, probing)
                        logged = ["jatah"] if probing or address == dead else []
                        assert (len(traces), errors) == (30, logged), (kind, address, probing, len(traces), errors)
            asyncio.run(main())
        """)
