// These tests cover what is particular to Node, against a fake node. The scenarios in test/external/clients use real ones.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { promisify } from "node:util";
import { addressKey, Client, InvalidError, limitExpress, limitFetch } from "jatah";

const require = createRequire(import.meta.url);
const { Denials } = require("../dist/middleware/denials.js");
const { setHeaders } = require("../dist/middleware/headers.js");
const { limited } = require("../dist/middleware/verdict.js");
const PROBLEM = "urn:jatah:problem:";
const allow = (take) => ({ allowed: true, key: take.key });

async function listen(t, handler) {
  const server = createServer(handler).listen(0, "127.0.0.1");
  server.keepAliveTimeout = 0;
  await once(server, "listening");
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  return `127.0.0.1:${server.address().port}`;
}

/** Starts a node that answers each take with decide, and records the requests. */
async function fakeNode(t, decide = allow) {
  const requests = [];
  const address = await listen(t, async (request, response) => {
    const body = await json(request);
    requests.push(body);
    const decideOne = (take) => decide(take, response);
    const result = body.takes ? { results: await Promise.all(body.takes.map(decideOne)) } : await decideOne(body);
    response.end(JSON.stringify(result));
  });
  return { address, requests };
}

function connect(nodes, timeoutMs = 60_000) {
  return new Client({ addresses: nodes.map((node) => node.address), timeoutMs });
}

function times(n, f) {
  return Array.from({ length: n }, (_, i) => f(i));
}

test("require and import give the same classes", () => {
  assert.equal(require("jatah").Client, Client);
  assert.equal(require("jatah").InvalidError, InvalidError);
});

for (const [condition, requests] of [["node", 1], ["workerd", 3]]) {
  test(`under the condition ${condition}, three takes need ${requests} requests, and the process exits`, async (t) => {
    const node = await fakeNode(t);
    const script = `const client = new (require("jatah").Client)({ addresses: ["${node.address}"], timeoutMs: 60000 });
      Promise.all([1, 2, 3].map((key) => client.take("api", key))).then((all) => console.log(all.at(-1).key));`;
    // The timeout is shorter than the life of an idle socket.
    const options = { cwd: new URL("..", import.meta.url), timeout: 25_000 };
    const { stdout } = await promisify(execFile)(process.execPath, ["-C", condition, "-e", script], options);
    assert.equal(stdout, "3\n");
    assert.equal(node.requests.length, requests);
  });
}

for (const greets of [true, false]) {
  test(`the process exits with ${greets ? "an idle stream" : "an upgrade that hangs"}`, async (t) => {
    const answer = JSON.stringify({ results: [{ allowed: true }] });
    const last = JSON.stringify({ results: [{ allowed: false }] });
    const frame = (text) => Buffer.concat([Buffer.from([0, 0, 0, text.length]), Buffer.from(text)]);
    let hangs = false;
    const server = createServer((_, response) => response.setHeader("Jatah-Stream", "true").end(hangs ? last : answer));
    server.on("upgrade", (_, socket) => {
      socket.on("end", () => socket.destroy()).on("data", () => socket.write(frame(last)));
      hangs = !greets;
      if (hangs) return;
      socket.write("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: jatah-batch\r\n\r\n");
      socket.write(frame("{}"));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close());
    const script = `const addresses = ["127.0.0.1:${server.address().port}"];
      const client = new (require("jatah").Client)({ addresses, timeoutMs: 60000 });
      (async () => { while ((await client.take("api", "ada")).allowed); console.log("denied"); })();`;
    const options = { cwd: new URL("..", import.meta.url), timeout: 25_000 };
    assert.equal((await promisify(execFile)(process.execPath, ["-e", script], options)).stdout, "denied\n");
  });
}

test("the process exits while a probe waits for its response", async (t) => {
  let calls = 0;
  const address = await listen(t, (request) => (++calls === 1 ? request.socket.destroy() : run.child.stdin.end()));
  const script = `const { Client, limitFetch } = require("jatah");
    const client = new Client({ addresses: ["${address}"], timeoutMs: 60000 });
    const handle = limitFetch(client, { limit: "api", address: () => "" }, () => new Response());
    const visit = () => handle(new Request("http://shop/"));
    visit().then(visit).then(() => process.stdin.resume());`;
  const options = { cwd: new URL("..", import.meta.url), timeout: 25_000 };
  const run = promisify(execFile)(process.execPath, ["-e", script], options);
  assert.match((await run).stderr, /the shared limit is not enforced.*socket hang up/);
  assert.equal(calls, 2);
});

test("batches are bounded in takes and bytes, and each caller gets its own result", async (t) => {
  const node = await fakeNode(t);
  const client = connect([node]);
  const keys = times(1500, (i) => (i < 600 ? `${i}` : `${i}${"€".repeat(330)}`));
  const decisions = await Promise.all(keys.map((key) => client.take("api", key)));
  assert.deepEqual(decisions.map((decision) => decision.key), keys);
  assert.equal(Math.max(...node.requests.map((body) => body.takes.length)), 256);
  assert.ok(node.requests.every((body) => Buffer.byteLength(JSON.stringify(body)) <= 256 << 10));
});

test("a full queue is no outage", async (t) => {
  const client = connect([await fakeNode(t)]);
  const takes = times(10_000, () => client.take("api", "a"));
  await assert.rejects(client.take("api", "a"), { name: "UnavailableError", mustDeny: true, uncertain: false });
  await Promise.all(takes);
});

test("only the takes without an owner are sent again", async (t) => {
  let cutOff = true;
  const decide = (take) => {
    if (take.key !== "b" || !cutOff) return allow(take);
    cutOff = false;
    return { error: { type: PROBLEM + "unavailable", status: 503, reason: "no-owner" } };
  };
  const nodes = [await fakeNode(t, decide), await fakeNode(t, decide)];
  const client = connect(nodes);
  await Promise.all([client.take("api", "a"), client.take("api", "b")]);
  const sent = nodes.flatMap((node) => node.requests).map((body) => body.takes.map((take) => take.key).join(""));
  assert.deepEqual(sent.sort(), ["ab", "b"]);
});

test("a stalled node fails every take, also those in the queue, and is an outage", async (t) => {
  const client = connect([await fakeNode(t, () => new Promise(() => {}))], 100);
  const ends = await Promise.allSettled(times(1100, () => client.take("api", "a")));
  assert.ok(ends.every(({ reason }) => reason.name === "UnavailableError" && !reason.mustDeny));
});

test("a take that crosses the close of a stopping node is sent again", async (t) => {
  let calls = 0;
  const address = await listen(t, (_, response) => {
    if (++calls > 1) return response.end('{"results":[{"allowed":true}]}');
    response.writeHead(408, { Connection: "close", "Jatah-Stopping": "true" }).end(`{"type":"${PROBLEM}not-ready"}`);
  });
  assert.equal((await connect([{ address }]).take("api", "a")).allowed, true);
});

test("an idle connection that receives data is dropped", async (t) => {
  let socket;
  const node = await fakeNode(t, (take, response) => {
    socket = response.socket;
    return allow(take);
  });
  await connect([node]).take("api", "a");
  await new Promise(setImmediate);
  socket.write("HTTP/1.1 408 Request Timeout\r\n\r\n");
  await once(socket, "close", { signal: AbortSignal.timeout(25_000) });
});

test("the next waiter inherits the booking of one who gives up", async (t) => {
  const first = new AbortController();
  const node = await fakeNode(t, () => {
    first.abort(new Error("gave up"));
    return { allowed: true, delay_ms: 10 };
  });
  const client = connect([node]);
  const [gone, next] = [client.wait("api", "a", { signal: first.signal }), client.wait("api", "a")];
  await assert.rejects(gone, /gave up/);
  assert.equal((await next).allowed, true);
  assert.equal(node.requests.length, 1);
});

const answerPreflight = () => new Response(null, { headers: { "Access-Control-Allow-Methods": "POST" } });

test("limitFetch bounds the preflights of each address", async (t) => {
  t.mock.method(performance, "now", () => 0);
  t.mock.method(Date, "now", () => 0);
  const options = { limit: "api", address: (r) => r.headers.get("x-real-ip"), key: (r) => r.headers.get("x-account") };
  const handler = limitFetch(connect([{ address: "127.0.0.1:1" }]), options, answerPreflight);
  const preflight = async (address) => {
    const headers = { "x-real-ip": address, origin: "https://shop.example", "access-control-request-method": "POST" };
    return (await handler(new Request("http://api.example/", { method: "OPTIONS", headers }))).status;
  };
  const flood = [];
  while (flood.length < 101) flood.push(await preflight("192.0.2.6"));
  assert.deepEqual([flood[99], flood[100], await preflight("192.0.2.1")], [200, 429, 200]);
});

test("a preflight that Next.js middleware passes on counts only if the limit is by address", async (t) => {
  const headers = { origin: "https://shop.example", "access-control-request-method": "POST" };
  for (const passOn of [() => {}, () => new Response(null, { headers: { "x-middleware-next": "1" } })]) {
    for (const [key, takes] of [[undefined, 3], ["ada", 0]]) {
      const node = await fakeNode(t);
      const handler = limitFetch(connect([node]), { limit: "api", address: () => "192.0.2.1", key }, passOn);
      for (let i = 0; i < 3; i++) await handler(new Request("http://api.example/", { method: "OPTIONS", headers }));
      assert.equal(node.requests.length, takes);
    }
  }
});

test("unknown options are errors", async () => {
  const client = connect([{ address: "127.0.0.1:1" }]);
  assert.throws(() => new Client({ addresses: ["a:1"], timeout: 1 }), /no option "timeout"/);
  assert.throws(() => limitExpress(client, { limit: "api", failOpen: true }), /no option "failOpen"/);
  for (const fallback of ["allow", { perSecond: 1, burst: 1 }]) {
    assert.throws(() => limitExpress(client, { limit: "api", fallback }), /fallback must be "local" or "deny"/);
  }
  assert.throws(() => limitExpress(client, { limit: "api", quota: { day: 1 } }), /no option "day"/);
  assert.throws(() => limitFetch(client, { limit: "api" }, () => new Response()), /needs the option address/);
  for (const call of ["take", "wait", "refund", "charge", "peek"]) {
    await assert.rejects(client[call]("api", "a", { tier: "pro" }), /no option "tier"/);
  }
});

test("a burst may be huge, which stands for unlimited", async (t) => {
  const node = await fakeNode(t);
  await connect([node]).take("api", "a", { quota: { burst: Number.MAX_VALUE } });
  assert.equal(node.requests[0].takes[0].burst, Number.MAX_SAFE_INTEGER);
});

test("an idempotency key is an error, because a retry would count twice", async () => {
  const client = connect([{ address: "127.0.0.1:1" }]);
  const keyed = { idempotencyKey: "k" };
  for (const call of ["take", "refund", "charge"]) {
    await assert.rejects(client[call]("api", "a", keyed), /"idempotencyKey".*uncertain/);
  }
  await assert.rejects(client.takeAll([{ limit: "api", key: "a" }], keyed), /"idempotencyKey".*uncertain/);
});

test("a free preflight loses its body, however the handler writes it", async (t) => {
  const middleware = limitExpress(connect([{ address: "127.0.0.1:1" }]), { limit: "api" });
  const address = await listen(t, (request, response) => {
    Object.assign(request, { originalUrl: request.url, baseUrl: "", path: "/", get: (name) => request.headers[name] });
    middleware(request, response, () => {
      response.writeHead(200, { "Content-Length": 6, "Access-Control-Allow-Origin": "*" }).write("sec");
      response.end("ret");
    });
  });
  const headers = { Origin: "https://example.com", "Access-Control-Request-Method": "POST" };
  const response = await fetch(`http://${address}`, { method: "OPTIONS", headers });
  assert.equal(response.headers.get("Access-Control-Allow-Origin"), "*");
  assert.equal(await response.text(), "");
});

test("addressKey", () => {
  const keys = {
    "192.0.2.1": ["192.0.2.1", "192.0.2.1:443", "::ffff:192.0.2.1", "[::FFFF:c000:201]:80", "64:ff9b::192.0.2.1"],
    "2001:db8:1:2::/64": ["2001:db8:1:2::7", "[2001:0DB8:1:2:3:4:5:6]:443", "2001:db8:1:2::1%eth0"],
    "2001:0:0:1::/64": ["2001:0:0:1:2:3:4:5"],
    "2001:db8::/64": ["2001:db8::1"],
    "::/64": ["::1"],
    unknown: [undefined, "", "example.com", "192.0.2.01", "192.0.2.1:65536", "[192.0.2.1]", "1::2::3"],
  };
  for (const [key, addresses] of Object.entries(keys)) {
    for (const address of addresses) assert.equal(addressKey(address), key, address);
  }
});

test("of two empty limits, the later reset wins", () => {
  const empty = (reset) => ({ "X-RateLimit-Remaining": "0", "X-RateLimit-Reset": reset });
  for (const [outer, inner] of [["9", "60"], ["60", "9"]]) {
    const out = new Headers(empty(outer));
    setHeaders({ headers: empty(inner) }, false, out);
    assert.equal(out.get("X-RateLimit-Reset"), "60");
  }
});

test("a legacy policy gives way to the application's", () => {
  for (const own of [undefined, "3;w=1"]) {
    const out = new Headers(own && { "RateLimit-Policy": own });
    setHeaders({ headers: { "RateLimit-Policy": "30;w=10" } }, false, out);
    assert.equal(out.get("RateLimit-Policy"), own ?? "30;w=10");
  }
});

test("a legacy policy describes the tightest limit", () => {
  const legacy = (limit, remaining, policy) => ({
    "ratelimit-limit": limit,
    "ratelimit-remaining": remaining,
    ...(policy && { "ratelimit-policy": policy }),
  });
  const merged = (outer, inner) => {
    const out = new Headers(outer);
    setHeaders({ headers: inner }, false, out);
    return Object.fromEntries(out);
  };
  const wide = legacy("100", "99", "100;w=60");
  for (const tight of [legacy("2", "1", "2;w=3600"), legacy("100", "1", "100;w=3600"), legacy("2", "1")]) {
    assert.deepEqual(merged(wide, tight), tight);
    assert.deepEqual(merged(tight, wide), tight);
  }
  for (const own of ["3;w=1", "100;w=60, 2;w=3600"]) {
    assert.deepEqual(merged(legacy("100", "99", own), legacy("2", "1", "2;w=3600")), legacy("2", "1", own));
  }
});

test("a member in draft 12 is compared too", () => {
  const ours = '"api";r=5;t=9';
  for (const [theirs, wins] of [['"api";a=2;w=1', true], ['"api";a=5;w=60', true], ['"api";a=5;w=1', false]]) {
    const out = new Headers({ RateLimit: theirs });
    setHeaders({ headers: { RateLimit: ours } }, false, out);
    assert.equal(out.get("RateLimit"), wins ? theirs : ours);
  }
});

test("a wider limit, or one without headers, leaves those of a tighter one", () => {
  for (const name of ["X-RateLimit-Remaining", "RateLimit-Remaining"]) {
    for (const headers of [{}, { [name]: "9" }]) {
      const out = new Headers({ [name]: "1", "RateLimit-Policy": '"tight";q=2' });
      setHeaders({ headers }, false, out);
      assert.equal(out.get(name), "1");
    }
  }
});

test("a remembered denial counts down, expires, and can be evicted", (t) => {
  let now = 0;
  performance.now = () => now;
  t.after(() => delete performance.now);
  t.mock.method(Date, "now", () => 0);
  const denial = (retryMs, resetMs, retry) => ({
    retry_after_ms: retryMs,
    reset_after_ms: resetMs,
    headers: { "Retry-After": retry, RateLimit: `"api";r=0;t=${retry}`, "X-RateLimit-Reset": retry },
  });
  const denials = new Denials();
  denials.add("long", denial(2100, 5100, "3"));
  denials.add("short", denial(200, 200, "1"));
  now = 200;
  assert.deepEqual(denials.get("long"), denial(1900, 4900, "2"));
  assert.equal(denials.get("short"), undefined);
  now = 1000;
  assert.equal(denials.get("long"), undefined);
  for (let i = 0; i <= 10_000; i++) denials.add(`${i}`, denial(200, 200, "1"));
  assert.equal(denials.get("0"), undefined);
  assert.ok(denials.get("1"));
});

test("a denial has the cost, and names the limit only beside its headers", () => {
  const body = (headers) => limited("api", { cost: 7, retry_after_ms: 2250, headers }, "").denial.body;
  assert.match(body({ RateLimit: '"api";r=0;t=3' }), /"cost":7,"violated":\["api"\],"retry_after_ms":2250}/);
  assert.match(body({ "Retry-After": "3" }), /"cost":7,"retry_after_ms":2250}/);
});

test("a handler of limitFetch may return nothing", async (t) => {
  const handle = limitFetch(connect([await fakeNode(t)]), { limit: "api", address: () => "192.0.2.1" }, () => {});
  assert.equal(await handle(new Request("http://shop/")), undefined);
});

test("a denial does not outlast the fake clock on which it was remembered", (t) => {
  const denials = new Denials();
  const real = performance;
  const now = real.now();
  globalThis.performance = { now: () => now + 7_200_000 };
  denials.add("take", { allowed: false });
  globalThis.performance = real;
  t.mock.method(performance, "now", () => now + 3_600_000);
  assert.equal(denials.get("take"), undefined);
});

test("the path of a mount point gets no slash that the visitor did not send", async (t) => {
  const node = await fakeNode(t);
  const limit = limitExpress(connect([node]), { limit: "api", key: "ada" });
  for (const originalUrl of ["/free", "/free?next=/", "/free/"]) {
    const request = { method: "GET", originalUrl, baseUrl: "/free", path: "/", get() {} };
    await new Promise((next) => limit(request, { getHeader() {}, setHeader() {} }, next));
  }
  assert.deepEqual(node.requests.map(({ takes }) => takes[0].path), ["/free", "/free", "/free/"]);
});
