// A refund or a charge counts each time that a node receives it, so only one that was not applied may be repeated.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { json } from "node:stream/consumers";
import { test } from "node:test";

const require = createRequire(import.meta.url);
const clients = { "node:http": require("jatah").Client, fetch: require("../dist/index-fetch.js").Client };
const { Transport } = require("../dist/transport.js");
const PROBLEM = "urn:jatah:problem:";
const SHORT_MS = 300; // for the tests that wait for a timeout

const allow = (response) => response.end('{"allowed":true}');
const fail = (problem) => (response) => response.writeHead(503).end(JSON.stringify(problem));

/**
 * Starts two nodes and a client with an open connection, on which an HTTP library might repeat a request by itself.
 * The next request gets firstAnswer, at whichever node it arrives. received returns how many requests each node got.
 */
async function connect(t, Client, firstAnswer, timeoutMs = 60_000) {
  const answers = [allow, firstAnswer];
  const counts = [0, 0];
  const addresses = [];
  for (const i of counts.keys()) {
    const server = createServer(async (request, response) => {
      await json(request);
      counts[i]++;
      (answers.shift() ?? allow)(response);
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close().closeAllConnections());
    addresses.push(`127.0.0.1:${server.address().port}`);
  }
  const client = new Client({ addresses, timeoutMs });
  await client.charge("api", "warm-up");
  await new Promise(setImmediate); // for the connection to become idle
  counts.fill(0);
  return { client, received: () => counts.toSorted() };
}

for (const [network, Client] of Object.entries(clients)) {
  for (const call of ["charge", "refund"]) {
    for (const [loss, answer, timeoutMs] of [
      ["a closed connection", (response) => response.socket.destroy()],
      ["a timeout", () => {}, SHORT_MS],
      ["a proxy's 503", (response) => response.writeHead(503).end("upstream reset")],
      ["a silent owner", fail({ type: PROBLEM + "unavailable" })],
    ]) {
      test(`with ${network}, a ${call} is uncertain and not sent again after ${loss}`, async (t) => {
        const { client, received } = await connect(t, Client, answer, timeoutMs);
        await assert.rejects(client[call]("api", "a"), { name: "UnavailableError", uncertain: true });
        assert.deepEqual(received(), [0, 1]);
      });
    }

    test(`with ${network}, a ${call} waits for a late response`, async (t) => {
      const late = (response) => setTimeout(allow, 2 * SHORT_MS, response);
      const { client, received } = await connect(t, Client, late, SHORT_MS);
      assert.equal((await client[call]("api", "a")).allowed, true);
      assert.deepEqual(received(), [0, 1]);
    });

    test(`with ${network}, a ${call} that was not applied goes to another node`, async (t) => {
      for (const problem of [{ type: PROBLEM + "not-ready" }, { type: PROBLEM + "unavailable", reason: "no-owner" }]) {
        const { client, received } = await connect(t, Client, fail(problem));
        assert.equal((await client[call]("api", "a")).allowed, true);
        assert.deepEqual(received(), [1, 1]);
      }
    });
  }
}

const CHARGE = { path: "/v1/charge", body: "{}", corrects: true };
const ALLOWED = { status: 200, headers: {}, text: '{"allowed":true}' };

/** Returns a transport with two nodes that never answer by themselves, and the exchanges that it has begun. */
function stalled(maybeSent) {
  const exchanges = [];
  const request = () => {
    const exchange = { maybeSent };
    exchange.response = new Promise((answer, abort) => Object.assign(exchange, { answer, abort }));
    exchanges.push(exchange);
    return exchange;
  };
  const config = { addresses: ["n1:80", "n2:80"], timeoutMs: SHORT_MS };
  return { transport: new Transport(config, { sharesIO: true, endpoint: () => ({ request }) }), exchanges };
}

test("a charge waits no longer for a connection than a take does", async () => {
  const { transport, exchanges } = stalled(false);
  const charge = transport.send(CHARGE);
  // Answer the second attempt as soon as it begins, because that attempt times out too.
  const deadline = transport.clock.now() + SHORT_MS;
  while (exchanges.length < 2 && transport.clock.now() < deadline) await transport.clock.sleep(1);
  assert.ok(exchanges.length >= 2);
  exchanges.at(-1).answer(ALLOWED);
  await charge;
});

test("a node that stalls a charge and then resets the connection is an outage", async () => {
  const { transport, exchanges } = stalled(true);
  const charge = transport.send(CHARGE);
  await transport.clock.sleep(3 * SHORT_MS);
  exchanges[0].abort(new Error("reset"));
  await assert.rejects(charge, { uncertain: true, mustDeny: false });
});

test("stalled charges in all slots hold up no other call beyond its timeout, and pass their slots on", async () => {
  const { transport, exchanges } = stalled(true);
  const charges = Array.from({ length: 65 }, () => transport.send(CHARGE));
  const takeAll = transport.send({ path: "/v1/take-all", body: "{}" });
  await assert.rejects(Promise.race([takeAll, transport.clock.sleep(2 * SHORT_MS)]), { uncertain: false });
  assert.equal(exchanges.length, 64);
  for (const exchange of exchanges) {
    exchange.answer(ALLOWED);
    await new Promise(setImmediate);
  }
  assert.equal((await Promise.all(charges)).length, 65);
});

test("a refund says how old its take is", async (t) => {
  const bodies = [];
  const server = createServer(async (request, response) => {
    bodies.push(await json(request));
    allow(response);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const client = new clients["node:http"]({ addresses: [`127.0.0.1:${server.address().port}`] });
  t.mock.method(Date, "now", () => 5000);
  const decision = { allowed: true, resetAfterMs: 7000 };
  for (const taken of [{ decision, at: 2000 }, { decision, at: 5000 }, undefined]) {
    await client.refund("api", "a", { taken });
  }
  assert.deepEqual(
    bodies.map((body) => `${body.ago_ms} ${body.reset_after_ms}`),
    ["3000 7000", "0 7000", "undefined undefined"],
  );
  await assert.rejects(client.refund("api", "a", { taken: decision }), { name: "InvalidError" });
});
