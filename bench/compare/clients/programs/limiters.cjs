// Connects to Jatah or Redis, for a limit of 100 a minute.
const { readFileSync } = require("node:fs");

const timeoutMs = 10_000; // a busy machine must not fail a call

exports.jatahClient = (address) => new (require("jatah").Client)({ addresses: address.split(","), timeoutMs });

// Returns a function of a key that runs limit.lua.
exports.redisTake = (address) => {
  const Redis = require("ioredis");
  const lua = readFileSync(`${__dirname}/limit.lua`, "utf8");
  const client = new Redis(address, { commandTimeout: timeoutMs, scripts: { limit: { numberOfKeys: 1, lua } } });
  return (key) => client.limit(key, 600, 100);
};

// Returns a function of a key that counts a request in a store of express-rate-limit.
exports.storeHit = (peer, address) => {
  let store;
  if (peer === "jatah") {
    store = new (require("jatah").ExpressRateLimitStore)({ client: exports.jatahClient(address) });
  } else {
    const redis = new (require("ioredis"))(address);
    store = new (require("rate-limit-redis").RedisStore)({ sendCommand: (...args) => redis.call(...args) });
  }
  store.init({ windowMs: 60_000, limit: 100 });
  return (key) => store.increment(key);
};
