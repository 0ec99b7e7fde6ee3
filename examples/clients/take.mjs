// Asks a Jatah node whether a request may pass. Needs Node 18. Usage: node take.mjs LIMIT KEY
import { setTimeout as sleep } from "node:timers/promises";

const url = process.env.JATAH_URL ?? "http://127.0.0.1:8080";
const token = process.env.JATAH_TOKEN;
const timeoutMs = 5000;

// take returns the decision. It throws if there is none: a denial is not an error.
async function take(limit, key, cost = 1) {
  const headers = { "Content-Type": "application/json" };
  if (token) headers.Authorization = `Bearer ${token}`;
  const response = await fetch(`${url}/v1/take`, {
    method: "POST",
    headers,
    body: JSON.stringify({ limit, key, cost }),
    signal: AbortSignal.timeout(timeoutMs),
  });
  if (response.status !== 200 && response.status !== 429) {
    throw new Error(`status ${response.status}: ${await response.text()}`);
  }
  const decision = await response.json();
  if (decision.delay_ms) await sleep(decision.delay_ms); // Set by a queue, or with max_wait_ms.
  return decision;
}

try {
  if (process.argv.length !== 4) throw new Error("usage: node take.mjs LIMIT KEY");
  const decision = await take(process.argv[2], process.argv[3]);
  if (decision.allowed) {
    console.log(`allowed, ${decision.remaining} left`);
  } else {
    const wait = decision.retry_after_ms;
    console.log(wait === null ? "denied, waiting will not help" : `denied, retry after ${wait} ms`);
    process.exitCode = 1;
  }
} catch (error) {
  console.error(`no decision: ${error.cause?.message || error.message}`);
  process.exitCode = 2;
}
