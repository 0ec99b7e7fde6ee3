// What is particular to Node's permits. The scenarios in test/external/clients have the rest.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { Client, DeniedError, InvalidError, UnavailableError } from "jatah";

const GRANT = { allowed: true, permit: "p1", expires_in_ms: 3600_000 };
const DENIAL = { allowed: false, limit: "jobs", retry_after_ms: 100, status: 429 };
const NOT_READY = { type: "urn:jatah:problem:not-ready", status: 503 };

/** Starts a node that answers with its function decide, and returns it with its calls and a client. */
async function start(t, decide = () => GRANT) {
  const node = { decide, calls: [], log: t.mock.method(console, "error", () => {}).mock };
  const server = createServer(async (request, response) => {
    const body = await json(request);
    node.calls.push([request.url, body]);
    const answer = await node.decide(body, request.socket);
    response.writeHead(answer.status ?? 200).end(JSON.stringify(answer));
  });
  server.httpAllowHalfOpen = true;
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  node.config = { addresses: [`127.0.0.1:${server.address().port}`], timeoutMs: 60_000 };
  node.client = new Client(node.config);
  node.bodies = (name) => node.calls.filter(([url]) => url === `/v1/${name}`).map(([, body]) => body);
  return node;
}

async function until(holds) {
  for (const patience = AbortSignal.timeout(30_000); !holds(); ) await setTimeout(5, null, { signal: patience });
}

test("an error of the block releases the permit, once", async (t) => {
  const { client, calls } = await start(t);
  let held;
  await assert.rejects(async () => {
    await using permit = await client.acquire("jobs", "ada", { plan: "pro", max: 3 });
    held = permit;
    throw new RangeError();
  }, RangeError);
  await held.release();
  assert.deepEqual(calls, [
    ["/v1/acquire", { limit: "jobs", key: "ada", plan: "pro", max: 3 }],
    ["/v1/release", { limit: "jobs", key: "ada", permit: "p1" }],
  ]);
  assert.equal(held.signal.aborted, false);
});

test("acquire returns only with a permit", async (t) => {
  const node = await start(t);
  const answers = [[DENIAL, DeniedError], [NOT_READY, UnavailableError], [{ allowed: true }, UnavailableError]];
  for (const [answer, type] of answers) {
    node.decide = () => answer;
    await assert.rejects(node.client.acquire("jobs", "ada"), type);
  }
});

test("a wait must be asked for clearly", async (t) => {
  const { client, calls } = await start(t);
  for (const options of [{ timeoutMs: 5 }, { wait: 5 }, { wait: true, timeoutMs: NaN }, { max: "3" }]) {
    await assert.rejects(client.acquire("jobs", "ada", options), InvalidError);
  }
  await assert.rejects(client.acquire("jobs", "ada", { cost: 2 }), TypeError);
  assert.deepEqual(calls, []);
});

for (const wait of [true, false]) {
  test(`an abort releases a grant that is on its way, with wait: ${wait}`, async (t) => {
    const stop = new AbortController();
    const { client, bodies } = await start(t, async (body, socket) => {
      stop.abort(new RangeError());
      if (body.max_wait_ms) await once(socket, "end");
      return GRANT;
    });
    await assert.rejects(client.acquire("jobs", "ada", { wait, signal: stop.signal }), RangeError);
    assert.equal(bodies("release").length, 1);
  });
}

test("a failed release is repeated, and throws nothing", async (t) => {
  const node = await start(t);
  const permit = await node.client.acquire("jobs", "ada");
  node.decide = () => NOT_READY;
  await permit.release();
  assert.equal(node.log.callCount(), 1);
  node.calls.length = 0;
  node.decide = () => ({ released: true });
  await until(() => node.bodies("release").length === 1);
});

test("a loss is seen before any timer has run", async (t) => {
  const { client } = await start(t, () => ({ ...GRANT, expires_in_ms: 300 }));
  await using permit = await client.acquire("jobs", "ada", { wait: true });
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
  assert.throws(() => permit.signal.throwIfAborted(), UnavailableError);
});

test("a loss is signalled while a renewal hangs", async (t) => {
  const node = await start(t, (body) => (body.permit ? new Promise(() => {}) : { ...GRANT, expires_in_ms: 300 }));
  await using permit = await node.client.acquire("jobs", "ada", { wait: true });
  const { signal } = permit;
  await until(() => signal.aborted);
  node.decide = () => GRANT;
});

test("a crowd leaves connections for other calls", async (t) => {
  const free = Promise.withResolvers();
  const { client, calls, bodies } = await start(t, (body) => {
    if (body.key !== "crowded" || body.permit) return GRANT;
    return body.max_wait_ms ? free.promise : DENIAL;
  });
  const job = async (key) => (await client.acquire("jobs", key, { wait: true })).release();
  const crowd = Array.from({ length: 270 }, () => job("crowded"));
  await until(() => calls.length === 270);
  await job("ada");
  assert.equal(bodies("acquire").filter((body) => body.max_wait_ms).length, 256);
  free.resolve(GRANT);
  await Promise.all(crowd);
  assert.equal(bodies("release").length, 271);
});

for (const condition of ["node", "workerd"]) {
  test(`under the condition ${condition}, a release keeps the process alive, and a permit does not`, async (t) => {
    const renew = () => setTimeout(300, GRANT);
    const node = await start(t, (body) => (body.permit ? renew() : { ...GRANT, expires_in_ms: +body.key }));
    const script = `const client = new (require("jatah").Client)(${JSON.stringify(node.config)});
      client.acquire("jobs", 3600_000);
      client.acquire("jobs", 900, { wait: true }).then((permit) => setTimeout(() => permit.release(), 400));`;
    const options = { cwd: new URL("..", import.meta.url), timeout: 25_000 };
    await promisify(execFile)(process.execPath, ["-C", condition, "-e", script], options);
    assert.equal(node.calls.at(-1)[0], "/v1/release");
  });
}

test("the length of a pause", async (t) => {
  const { client, bodies } = await start(t, () => ({ paused: true }));
  for (const ms of [1000.1, -5, Infinity]) await client.pause("api", "ada", ms);
  assert.deepEqual(bodies("pause").map((body) => body.for_ms), [1001, 0, 86_400_000]);
  for (const ms of ["30", null, NaN]) await assert.rejects(client.pause("api", "ada", ms), InvalidError);
});
