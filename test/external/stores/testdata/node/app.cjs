// Usage: app.cjs ADDRESS
//
// Serves an application for each value of the header X-Settings; see `settings` in apps_test.go.
const { createServer } = require("node:http");
const express = require("express");
const { rateLimit } = require("express-rate-limit");
const Redis = require("ioredis");
const { Client, ExpressRateLimitStore } = require("jatah");
const { RedisStore } = require("rate-limit-redis");

const routes = {
  "/plain": { limit: 3 },
  "/many": { limit: 1000 },
  "/plan": { limit: (req) => Number(req.query.limit) },
  "/login": { limit: 2, skipSuccessfulRequests: true },
};

/** The middleware decrements after its response, so the next request waits for that. */
let decremented;

function storesOf({ redis, nodes, token, timeout }) {
  if (redis) {
    const client = new Redis(redis, { retryStrategy: () => null }).on("error", () => {}); // it ends with its test
    return (prefix) => new RedisStore({ prefix, sendCommand: (...args) => client.call(...args) });
  }
  const client = new Client({ addresses: nodes, token, timeoutMs: timeout && timeout * 1000 });
  return (prefix) => new ExpressRateLimitStore({ client, prefix });
}

function createApp(settings) {
  const app = express();
  const newStore = storesOf(settings);
  for (const [path, options] of Object.entries(routes)) {
    const store = newStore(settings.prefix + path);
    const decrement = store.decrement.bind(store);
    store.decrement = (key) => (decremented = decrement(key));
    const limiter = rateLimit({
      ...options,
      store,
      windowMs: 3_600_000,
      message: "our own page",
      passOnStoreError: settings.on_error === "pass",
      keyGenerator: (req) => JSON.parse(req.get("X-User")),
      validate: { creationStack: false },
    });
    app.get(path, limiter, (req, res) => res.status(Number(req.query.status ?? 200)).send("ok"));
  }
  return app;
}

const apps = new Map();
const [host, port] = process.argv[2].split(":");
createServer(async (req, res) => {
  await decremented;
  apps.getOrInsertComputed(req.headers["x-settings"], (text) => createApp(JSON.parse(text)))(req, res);
}).listen(Number(port), host);
