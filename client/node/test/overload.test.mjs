// A visitor who overloads the application must not be able to feign an outage, but a real one is still detected.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createRequire } from "node:module";
import { test } from "node:test";
import { promisify } from "node:util";

const require = createRequire(import.meta.url);
const { Batcher } = require("../dist/batcher.js");
const { Transport } = require("../dist/transport.js");

// As in the package's entry point for Node, batches leave with setImmediate. The default is a real timer of 1 ms,
// during which a simulation can pass a whole timeout without sending a batch.
require("../dist/timers.js").useNodeTimers(require("node:timers"), { performance });

/**
 * Makes 2,000 large takes a second for 4 s of simulated time, and returns how those of the last 2 s ended. It calls
 * node for each request.
 */
async function flood(t, node) {
  let now = 0;
  performance.now = () => now;
  t.after(() => delete performance.now);
  t.mock.method(Date, "now", () => 0);
  const alarms = new Set();
  const alarm = (time, ring) => {
    const entry = { time, ring };
    alarms.add(entry);
    return () => alarms.delete(entry);
  };
  const request = (_path, _headers, body) => {
    let abort;
    const response = new Promise((resolve, reject) => {
      abort = reject;
      const text = JSON.stringify({ results: JSON.parse(body).takes.map(() => ({ allowed: false })) });
      node({ answerAfter: (ms) => alarm(now + ms, () => resolve({ status: 200, headers: {}, text })), reject });
    });
    return { response, abort, maybeSent: true };
  };
  const transport = new Transport({ addresses: ["n1:80"] }, { sharesIO: true, endpoint: () => ({ request }) });
  Object.assign(transport.clock, { now: () => now, tick: () => now, alarm });
  const batcher = new Batcher(transport);

  const take = JSON.stringify({ path: "a".repeat(4000) });
  const ends = [];
  for (; now <= 5000; now += 10) {
    for (const entry of [...alarms]) if (entry.time <= now && alarms.delete(entry)) entry.ring();
    for (let i = 0; now < 4000 && i < 20; i++) {
      const end = batcher.take(take).then(() => "decided", (error) => (error.mustDeny ? "busy" : "outage"));
      if (now >= 2000) ends.push(end);
    }
    await new Promise(setImmediate);
  }
  return [...new Set(await Promise.all(ends))].sort();
}

for (const [name, node, want] of [
  ["is healthy", ({ answerAfter }) => answerAfter(200), ["busy", "decided"]],
  ["hangs", () => {}, ["outage"]],
  ["fails at once", ({ reject }) => reject(new Error("reset")), ["outage"]],
]) {
  test(`a backlog at a node that ${name}`, async (t) => assert.deepEqual(await flood(t, node), want));
}

// The first lookup of a process reports an unknown name if it cannot open the resolver's configuration.
for (const host of ["127.0.0.1", "localhost"]) {
  test(`a lack of file descriptors is no outage of ${host}`, { skip: process.platform === "win32" }, async () => {
    const script = `const client = new (require("jatah").Client)({ addresses: ["${host}:1"], timeoutMs: 60000 });
      const { stdout } = process;
      try { for (;;) require("fs").openSync("/dev/null"); } catch {}
      client.take("api", "a").catch((error) => stdout.write(String(error.mustDeny)));`;
    // A file that another thread has open during the loop would free a descriptor later. Node 24 reads the certificates
    // that the environment names in a thread, and glibc's allocator reads /proc in the threads of V8.
    const options = { cwd: new URL("..", import.meta.url), env: { PATH: process.env.PATH } };
    const args = ["-c", 'ulimit -n 128 && exec "$0" --single-threaded -e "$1"', process.execPath, script];
    const { stdout } = await promisify(execFile)("sh", args, options);
    assert.equal(stdout, "true");
  });
}

/** Returns a batcher on the real clock, and a function that makes time pass without a turn of the event loop. */
function blockable(t, respond) {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const block = (ms) => (now += ms);
  const request = (_path, _headers, body) => ({ response: respond(JSON.parse(body), block), maybeSent: true });
  const transport = new Transport({ addresses: ["n1:80"] }, { sharesIO: true, endpoint: () => ({ request }) });
  return { batcher: new Batcher(transport), block };
}

test("a long turn of the loop times out none of the takes that it consists of", async (t) => {
  const { batcher, block } = blockable(t, async ({ takes }) => {
    return { status: 200, headers: {}, text: JSON.stringify({ results: takes.map(() => ({ allowed: false })) }) };
  });
  const takes = Array.from({ length: 3000 }, () => (block(1), batcher.take("{}")));
  assert.equal((await Promise.all(takes)).length, 3000);
});

test("a connection that the node closes while the loop is blocked is no outage", async (t) => {
  const { batcher } = blockable(t, async (_, block) => {
    await null; // the request has begun
    block(6000);
    throw new Error("reset");
  });
  await assert.rejects(batcher.take("{}"), { mustDeny: true });
});
