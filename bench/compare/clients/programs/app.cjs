// Usage: app.cjs jatah|Redis ADDRESS PORT
//
// Serves Express behind a limit for each value of the header X-User.
const express = require("express");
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

express()
  .use(peer === "Redis" ? limitWithRedis() : limitExpress(jatahClient(address), { limit: "api", key: user }))
  .get("/", (_, response) => response.json({ hello: "world" }))
  .listen(Number(port), "127.0.0.1");
