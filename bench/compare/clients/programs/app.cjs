// Usage: app.cjs jatah|Redis|express-rate-limit ADDRESS PORT
//
// Serves Express behind a limit for each value of the header X-User. /cpu returns the microseconds of CPU time so far.
const express = require("express");
const { rateLimit } = require("express-rate-limit");
const { RedisStore } = require("rate-limit-redis");
const { limitExpress } = require("jatah");
const { jatahClient, redisTake } = require("./limiters.cjs");

const [peer, address, port] = process.argv.slice(2);
const user = (request) => request.get("x-user");

function limitWithRedis() {
  const take = redisTake(address);
  return async (request, response, next) => {
    const [allowed, remaining, , resetMs] = await take(user(request));
    const reset = Math.ceil(resetMs / 1000);
    response.setHeader("RateLimit", `"api";r=${remaining};t=${reset}`);
    response.setHeader("RateLimit-Policy", '"api";q=100;w=60');
    response.setHeader("X-RateLimit-Limit", 100);
    response.setHeader("X-RateLimit-Remaining", remaining);
    response.setHeader("X-RateLimit-Reset", reset);
    if (allowed) next();
    else response.sendStatus(429);
  };
}

const limiters = {
  jatah: () => limitExpress(jatahClient(address), { limit: "api", key: user }),
  Redis: limitWithRedis,
  "express-rate-limit": () => {
    const client = new (require("ioredis"))(address);
    const store = new RedisStore({ sendCommand: (...command) => client.call(...command) });
    return rateLimit({ windowMs: 60_000, limit: 100, standardHeaders: "draft-8", keyGenerator: user, store });
  },
};

express()
  .use(limiters[peer]())
  .get("/", (_, response) => response.json({ hello: "world" }))
  .get("/cpu", (_, response) => response.json(process.cpuUsage().user + process.cpuUsage().system))
  .listen(Number(port), "127.0.0.1");
