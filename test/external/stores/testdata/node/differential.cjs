// Usage: differential.cjs NODE,NODE TOKEN REDIS SEED
//
// Sends the same random requests to express-rate-limit on Jatah and on Redis, and fails if a response differs.
//
// The two cannot be called at the same instant. So a step is unclear if the key's window may have ended during it, and
// both then forget the key.
const { once } = require("node:events");
const { setImmediate } = require("node:timers/promises");
const express = require("express");
const { rateLimit } = require("express-rate-limit");
const Redis = require("ioredis");
const { Client, ExpressRateLimitStore } = require("jatah");
const { RedisStore } = require("rate-limit-redis");

const STEPS = 2000;
const MARGIN_MS = 5;
const KEYS = ["ada", "2001:db8::/56", "é".repeat(700)];
const CALLS = [...Array(16).fill("request"), "getKey", "getKey", "resetKey"];
const ROUTES = {
  plain: { windowMs: 900_000, limit: 5 },
  short: { windowMs: 1500, limit: 3 },
  plans: { windowMs: 60_000, limit: (req) => (req.query.pro === "true" ? 9 : 2) },
  login: { windowMs: 900_000, limit: 3, skipSuccessfulRequests: true },
  paid: { windowMs: 3_600_000, limit: 4, skipFailedRequests: true },
};

const [nodes, token, redisAddress, firstSeed] = process.argv.slice(2);
const MODULUS = 2 ** 31 - 1;
let seed = (Math.abs(Number(firstSeed)) % (MODULUS - 1)) + 1;
const pick = (list) => list[(seed = (seed * 48271) % MODULUS) % list.length];

/** Starts an application, and returns its calls. Each gives what must be equal, and may give the seconds to reset. */
async function start(newStore) {
  const app = express();
  const limiters = {};
  let decremented; // the middleware decrements after its response
  for (const [route, options] of Object.entries(ROUTES)) {
    const store = newStore(`${route}:`);
    const decrement = store.decrement.bind(store);
    store.decrement = (key) => (decremented = decrement(key));
    limiters[route] = rateLimit({
      ...options,
      store,
      standardHeaders: "draft-6",
      keyGenerator: (req) => req.query.key,
      message: (req) => `denied number ${req.rateLimit.used}`,
    });
    app.get(`/${route}`, limiters[route], (req, res) => {
      res.status(Number(req.query.status)).send(`number ${req.rateLimit.used}`);
    });
  }
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    async request(route, query) {
      const res = await fetch(`http://127.0.0.1:${server.address().port}/${route}?${new URLSearchParams(query)}`);
      const counts = ["limit", "remaining"].map((name) => res.headers.get(`ratelimit-${name}`));
      const exact = [res.status, await res.text(), ...counts, res.headers.has("retry-after")].join();
      await setImmediate();
      await decremented;
      return { exact, reset: Number(res.headers.get("ratelimit-reset")) };
    },
    // For an unknown key, the store for Redis gives NaN.
    getKey: async (route, { key }) => ({ exact: (await limiters[route].getKey(key))?.totalHits || 0 }),
    resetKey: async (route, { key }) => ({ exact: await limiters[route].resetKey(key) }),
  };
}

async function compare(replicas, redis) {
  const tally = { same: 0, denied: 0, unclear: 0, different: 0 };
  const ends = new Map(); // the earliest and the latest time at which each window ends
  for (let step = 0; step < STEPS; step++) {
    const [route, call, ours] = [pick(Object.keys(ROUTES)), pick(CALLS), pick(replicas)];
    const query = { key: pick(KEYS), status: pick([200, 200, 401]), pro: pick([false, true]) };
    const { windowMs, skipSuccessfulRequests, skipFailedRequests } = ROUTES[route];
    const callBoth = async (name) => [await ours[name](route, query), await redis[name](route, query)];
    const began = Date.now();
    const [got, want] = await callBoth(call);
    const ended = Date.now();

    const name = route + query.key;
    const isOver = !ends.has(name) || ends.get(name).latest < began - MARGIN_MS;
    if (isOver) ends.set(name, { earliest: began + windowMs, latest: ended + windowMs });
    const { earliest, latest } = ends.get(name);
    const restarts = skipSuccessfulRequests || skipFailedRequests; // on Jatah, a window ends when its count falls to 0
    const slack = 1 + (latest - earliest + ended - began) / 1000;
    const resetDiffers = call === "request" && !restarts && Math.abs(got.reset - want.reset) > slack;

    let outcome = String(want.exact).startsWith("429") ? "denied" : "same";
    if (earliest < ended + MARGIN_MS) outcome = "unclear";
    else if (got.exact !== want.exact || resetDiffers) outcome = "different";
    tally[outcome]++;
    if (outcome === "different") console.log(`step ${step}: ${call} of ${route}:`, got, "on Jatah,", want, "on Redis");
    const forget = outcome === "unclear" || outcome === "different";
    if (forget) await callBoth("resetKey");
    if (forget || call === "resetKey" || (isOver && call === "getKey")) ends.delete(name);
  }
  return tally;
}

async function main() {
  const redis = new Redis(redisAddress);
  const theirs = await start((prefix) => new RedisStore({ prefix, sendCommand: (...args) => redis.call(...args) }));
  const replicas = nodes.split(",").map((address) => {
    const client = new Client({ addresses: [address], token, timeoutMs: 30_000 });
    return start((prefix) => new ExpressRateLimitStore({ client, prefix }));
  });
  const tally = await compare(await Promise.all(replicas), theirs);
  console.log("express-rate-limit", tally);
  const provesEnough = tally.denied > 0 && tally.unclear < STEPS / 2;
  process.exit(provesEnough && tally.different === 0 ? 0 : 1);
}

void main();
