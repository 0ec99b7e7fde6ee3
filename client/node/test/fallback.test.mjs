// What the scenarios in test/external/clients cannot show of the middleware's fallback: its timing, memory and probes.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { createRequire } from "node:module";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { limitFetch, UnavailableError } from "jatah";

const require = createRequire(import.meta.url);
const { BaseClient } = require("../dist/client.js");
const { LocalFallback } = require("../dist/middleware/fallback.js");
const { nodeNetwork } = require("../dist/network-node.js");

const bucket = (burst, perSecond = 1) => ({ burst, per_second: perSecond });
const admission = (...buckets) => ({ allowed: true, cost: 1, local: { buckets } });
const denial = (waitMs, ...buckets) => ({ ...admission(...buckets), allowed: false, retry_after_ms: waitMs });
const ada = { key: "ada" };

function fakeClock(t, now = 0) {
  const clock = { now, wall: 0 }; // the wall clock is too far behind to be followed
  t.mock.method(Date, "now", () => clock.wall);
  performance.now = () => clock.now;
  t.after(() => delete performance.now);
  return clock;
}

/** Returns how many takes pass at once. */
function drain(fallback, take) {
  let passed = 0;
  while (passed < 5000 && fallback.decide(take, false)?.waitMs === 0) passed++;
  return passed;
}

test("exactly the burst passes, at any rate and after months of uptime", (t) => {
  fakeClock(t, 9_876_543_210.123);
  for (const perSecond of [3.17098e-7, 0.00138889, 1.66667, 3, 7000, 33333.3]) {
    for (const burst of [0, 1, 7, 1000]) {
      const fallback = new LocalFallback();
      fallback.learn(ada, admission(bucket(burst, perSecond)));
      assert.equal(drain(fallback, ada), burst, `${perSecond}/s`);
    }
  }
});

test("a denial empties the first bucket, all buckets are charged or none, and no answer refills them", (t) => {
  const clock = fakeClock(t);
  const fallback = new LocalFallback();
  const rule = [bucket(3), bucket(5, 0.0001)];
  fallback.learn(ada, denial(2000, ...rule));
  assert.deepEqual([0, 1, 4].map((cost) => fallback.decide({ ...ada, cost }).waitMs), [0, 2000, Infinity]);
  for (const [now, passed] of [[1999, 0], [2000, 1], [9000, 3], [20_000, 1]]) {
    clock.now = now;
    assert.equal(drain(fallback, ada), passed, `at ${now}`);
  }
  fallback.learn(ada, admission(...rule));
  assert.equal(drain(fallback, ada), 0);
});

test("a denial empties the bucket that the node names, or the last of a plan that has fewer", (t) => {
  const clock = fakeClock(t);
  const fallback = new LocalFallback();
  fallback.learn({ key: "bob", plan: "pro" }, admission(bucket(3)));
  const reply = denial(2000, bucket(3), bucket(5, 0.0001));
  fallback.learn(ada, { ...reply, local: { ...reply.local, empty: 1 } });
  clock.now = 9000;
  assert.equal(drain(fallback, { ...ada, plan: "pro" }), 0);
  assert.equal(drain(fallback, ada), 1);
});

test("a check is denied while the key is known to be in debt", (t) => {
  const clock = fakeClock(t);
  const fallback = new LocalFallback();
  const checks = ["debtor", "refunded"].map((key) => ({ key, cost: 0 }));
  const waits = () => checks.map((check) => fallback.decide(check).waitMs);
  for (const check of checks) fallback.learn(check, { ...denial(2000, bucket(3)), cost: 0 });
  fallback.learn(checks[1], { ...admission(bucket(3)), cost: 0 });
  assert.deepEqual(waits(), [2000, 0]);
  clock.now = 2000;
  assert.deepEqual(waits(), [0, 0]);
});

test("a block holds under any plan and in a dry run, until it ends", (t) => {
  const clock = fakeClock(t);
  const fallback = new LocalFallback();
  fallback.learn(ada, { ...denial(2000), blocked: true, local: { always: "allow" } });
  assert.deepEqual(fallback.decide({ key: ["ada"], plan: "other" }), { waitMs: 2000, cost: 1, blocked: true });
  clock.now = 2000;
  assert.equal(fallback.decide(ada).waitMs, 0);
});

test("a malformed rule teaches nothing", () => {
  const fallback = new LocalFallback();
  const lists = [7, [], [null], [bucket(-1)], [bucket("1")], [bucket(1, 0)]];
  for (const local of [undefined, null, 7, { always: "maybe" }, ...lists.map((buckets) => ({ buckets }))]) {
    fallback.learn(ada, { allowed: true, local });
    assert.equal(fallback.decide(ada, false), undefined);
  }
});

test("a flood of keys and plans evicts no block, no empty key and no real plan", (t) => {
  fakeClock(t);
  const fallback = new LocalFallback();
  fallback.learn({ key: "blocked" }, { ...denial(1, bucket(2)), blocked: true });
  fallback.learn({ key: "denied" }, denial(1000, bucket(2)));
  assert.equal(drain(fallback, { key: "empty" }), 2);
  for (let i = 0; i < 25_000; i++) {
    fallback.learn({ key: `denied ${i}`, plan: `${i}` }, denial(500, bucket(2)), true);
    assert.equal(fallback.decide({ key: `${i}` }).waitMs, 0);
  }
  const keys = ["blocked", "denied", "empty", "0", "denied 0"];
  assert.deepEqual(keys.map((key) => drain(fallback, { key })), [0, 0, 0, 2, 2]);
  assert.equal(fallback.decide({ ...ada, plan: "0" }, false), undefined);
});

test("invented keys, plans and paths take bounded memory", () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc");
  const heap = () => (collect(), process.memoryUsage().heapUsed);
  const fallback = new LocalFallback();
  const before = heap();
  for (let i = 0; i < 40_000; i++) {
    const url = `/${i}`.padEnd(8000, "a");
    const take = { key: url.slice(0, 20), plan: url.slice(0, 1024), path: url.slice(0, 20) };
    const reply = { ...denial(0, bucket(9)), cost: 2 };
    fallback.learn(take, reply);
    fallback.learn(take, { ...reply, local: { ...reply.local, override: true } });
    assert.deepEqual(fallback.decide(take), { waitMs: 0, cost: 2 });
  }
  const grown = heap() - before;
  assert.ok(grown < 15e6, `${grown} bytes`);
  assert.equal(fallback.decide({ ...ada, plan: "/39999".padEnd(1024, "a") }, false).waitMs, 0);
  assert.equal(fallback.decide({ ...ada, plan: "/39999".padEnd(1023, "a") + "b" }, false), undefined);
});

/** Returns a middleware whose first request has failed. The field respond plays the node. */
async function inOutage() {
  const context = new AsyncLocalStorage(); // holds the time of the visit
  const app = { errors: [], contexts: [], respond: () => Promise.reject(new Error("bad certificate")) };
  const request = () => {
    app.contexts.push(context.getStore());
    return { response: app.respond(), maybeSent: true, abort() {}, unref() {} };
  };
  const client = new BaseClient({ addresses: ["n1:80"] }, { ...nodeNetwork, endpoint: () => ({ request }) });
  const options = { limit: "api", address: () => "192.0.2.1", onError: (error) => app.errors.push(error) };
  const handle = limitFetch(client, options, () => new Response());
  app.visit = async () => {
    const { status } = await context.run(performance.now(), () => handle(new Request("http://shop/")));
    await new Promise(setImmediate);
    return status;
  };
  assert.equal(await app.visit(), 200);
  return app;
}

function answer(reply) {
  const response = { status: 200, headers: {}, text: JSON.stringify({ results: [reply] }) };
  return () => new Promise((resolve) => setImmediate(resolve, response));
}

test("probes are spaced, keep the request's context and renew the outage, and each error has the cause", async (t) => {
  const clock = fakeClock(t);
  const app = await inOutage();
  for (clock.now of [0, 499, 500, 9000, 18_000]) assert.equal(await app.visit(), 200);
  assert.deepEqual(app.contexts, [0, 0, 500, 9000, 18_000]);
  assert.equal(app.errors.length, 6);
  for (const error of app.errors) {
    assert.ok(error instanceof UnavailableError);
    assert.match(error.message, /^the shared limit is not enforced, .* knows no limit[^:]*: no resp.*bad certificate$/);
    assert.equal(error.cause.message, "bad certificate");
  }
  clock.now += 500;
  app.respond = answer(denial(1000, bucket(1)));
  assert.deepEqual([await app.visit(), await app.visit(), app.errors.length], [200, 429, 7]);
});

test("an outage ends although the runtime drops every probe", async (t) => {
  const clock = fakeClock(t);
  const app = await inOutage();
  app.respond = () => new Promise(() => {});
  for (clock.now of [0, 9999]) assert.equal(await app.visit(), 200);
  clock.now = 10_000;
  app.respond = answer(denial(1000, bucket(1)));
  assert.equal(await app.visit(), 429);
});

test("the fallback follows the wall clock only forward", (t) => {
  const start = Date.now();
  const clock = fakeClock(t);
  const fallback = new LocalFallback();
  clock.wall = start + 3_600_000;
  fallback.learn({ key: "eve" }, { ...denial(20_000, bucket(3)), blocked: true });
  const passedAfter = (stepMs) => {
    clock.wall += stepMs;
    return [drain(fallback, ada), drain(fallback, { key: "eve" })];
  };
  assert.deepEqual([0, -60_000, 60_000, 30_000, -30_000].map(passedAfter), [[3, 0], [0, 0], [0, 0], [3, 3], [0, 0]]);
});
