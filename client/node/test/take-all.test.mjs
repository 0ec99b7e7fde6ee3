import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Client } from "jatah";

/** Returns a client whose node denies each takeAll with these results. */
async function deniedWith(t, results) {
  const server = createServer((request, response) => {
    request.resume();
    response.writeHead(429).end(JSON.stringify({ allowed: false, results }));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return new Client({ addresses: [`127.0.0.1:${server.address().port}`], timeoutMs: 60_000 });
}

const TAKES = [
  { limit: "user", key: "ada" },
  { limit: "team", key: "acme" },
];
const EMPTY_SHARE = { allowed: false, source: "fallback", empty_share: true };

for (const [name, other, unavailable] of [
  ["an allowed take", { allowed: true }, true],
  ["the fallback deny", { allowed: false, source: "deny" }, true],
  ["an owner's denial", { allowed: false, source: "owner" }, undefined],
]) {
  test(`an empty share beside ${name}`, async (t) => {
    const client = await deniedWith(t, [EMPTY_SHARE, other]);
    assert.equal((await client.takeAll(TAKES)).unavailable, unavailable);
  });
}

test("the refund of a take that was rolled back is a whole decision", async (t) => {
  const client = await deniedWith(t, [EMPTY_SHARE, { allowed: true }]);
  const { results } = await client.takeAll(TAKES);
  const refund = await client.refund("team", "acme", { taken: { decision: results[1], at: Date.now() } });
  assert.deepEqual([refund.allowed, [...refund.headers]], [true, []]);
});

test("in TypeScript, a refund can name a result of takeAll, and a permit suits await using", () => {
  const tsc = ["node_modules/typescript/bin/tsc", "--ignoreConfig", "--noEmit", "--strict", "--skipLibCheck"];
  const args = [...tsc, "--module", "nodenext", "--types", "node", "typecheck/refund.mts", "typecheck/permit.mts"];
  const { status, stdout } = spawnSync(process.execPath, args, { cwd: `${import.meta.dirname}/..`, encoding: "utf8" });
  assert.equal(status, 0, stdout);
});
