// Runs the scenarios' operations on the installed Node client. Each line of input and output is a JSON object, which
// drivers_test.go describes.
import { once } from "node:events";
import { close, open } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { setImmediate, setTimeout } from "node:timers/promises";
import { isModuleNamespaceObject } from "node:util/types";
import {
  addressKey, DeadlineError, DeniedError, hashed, InvalidError, limitExpress, limitFetch, UnavailableError,
} from "jatah";

let client;
const errors = [];
let served = 0;
const permits = [];
let jobs = 0;

const mapValues = (object, f) => Object.fromEntries(Object.entries(object ?? {}).map(([k, v]) => [k, f(v, k)]));

/** Returns what a value of a command stands for. */
function native(value) {
  return value === "NaN" ? NaN : value;
}

function middlewareOptions(layer, header) {
  function toFunction(value, name) {
    const read = (request) => {
      if (value === "throw") throw new Error("the function failed");
      if (!String(value).startsWith("X-")) return native(value);
      return name === "skip" ? header(request, value) === "yes" : header(request, value);
    };
    return layer.async ? async (request) => read(await setImmediate(request)) : read;
  }
  return {
    limit: layer.limit,
    key: layer.by_address ? undefined : toFunction("X-Key"),
    ...(layer.hashed && { key: (request) => hashed(header(request, "X-Key")) }),
    plainKey: layer.plain_key,
    fallback: layer.fallback,
    onError: (error) => errors.push(error.message),
    ...mapValues(layer.values, native),
    ...mapValues(layer.functions, toFunction),
  };
}

/** What an application does before its limiter: it drops an optional prefix, and may be slow. */
async function prepare(req) {
  req.url = req.url.replace(/^\/v1/, "");
  if (req.url === "/after-hang-up") await once(req.socket, "close");
}

const METHODS = "DELETE, GET, HEAD, PUT";

function body(url) {
  served++;
  return url.endsWith("/routed") ? METHODS : "ok";
}

function cors(url) {
  if (url.endsWith("/routed")) return { Allow: METHODS };
  return url.endsWith("/cors") ? { "Access-Control-Allow-Methods": "POST" } : {};
}

const frameworks = {
  async express(layers) {
    const { default: express } = await import("express");
    return express()
      .set("trust proxy", 1)
      .use((req, _, next) => prepare(req).then(next))
      .use(layers.map((layer) => limitExpress(client, middlewareOptions(layer, (req, name) => req.get(name)))))
      .use((req, res) => res.set(cors(req.url)).send(body(req.url)));
  },
  fetch(layers) {
    const header = (req, name) => req.headers.get(name);
    const address = (req) => header(req, "X-Forwarded-For") ?? req.socket.remoteAddress;
    const handle = layers.reduceRight(
      (inner, layer) => limitFetch(client, { ...middlewareOptions(layer, header), address }, inner),
      (request) => new Response(body(request.url), { headers: cors(request.url) }),
    );
    return async (req, res) => {
      await prepare(req);
      const { method, headers, socket } = req;
      const signal = socket.destroyed ? AbortSignal.abort() : undefined;
      const request = new Request(`http://localhost${req.url}`, { method, headers, signal });
      const response = await handle(Object.assign(request, { socket }));
      res.writeHead(response.status, Object.fromEntries(response.headers)).end(await response.text());
    };
  },
};

async function decide(call) {
  const { op, limit, key = "", cost, plan, quota } = call;
  const options = { cost, plan, quota, ...mapValues(call.extra, native) };
  if (op === "peek") delete options.cost;
  if (op === "wait") {
    options.timeoutMs = call.deadline_ms;
    options.signal = call.give_up_ms && AbortSignal.timeout(call.give_up_ms);
  }
  const pending = client[op](limit, key, options);
  if (call.block_ms) {
    await setImmediate();
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, call.block_ms);
  }
  const { remaining, allowed = remaining > 0, headers } = await pending;
  return { allowed, remaining, ratelimit: new Headers(headers).get("RateLimit") };
}

function acquire({ limit, key, wait, plan, max, deadline_ms: timeoutMs, give_up_ms: giveUpMs }) {
  return client.acquire(limit, key, { wait, plan, max, timeoutMs, signal: giveUpMs && AbortSignal.timeout(giveUpMs) });
}

async function flood(call) {
  let first;
  for (let round = 0; round < 100 && !first; round++) {
    for (let i = 0; i < 1000; i++) outcome({ ...call, op: "take" }).then((result) => (first ??= result));
    await setTimeout(10);
  }
  return first ?? {};
}

async function takeWithFakeTimers(call) {
  const stalled = setTimeout(20_000, { error: "stalled" });
  const fakes = { setImmediate() {}, setTimeout() {}, clearTimeout() {}, performance: { now: () => 0 } };
  const real = mapValues(fakes, (_, name) => globalThis[name]);
  Object.assign(globalThis, fakes);
  return Promise.race([decide({ ...call, op: "take" }), stalled]).finally(() => Object.assign(globalThis, real));
}

async function run(call) {
  switch (call.op) {
    case "new": {
      const { Client } = await import(call.bundle ? `./${call.bundle}` : "jatah");
      client = new Client({ addresses: call.addrs, token: call.token, timeoutMs: call.timeout_ms, ...call.extra });
      return {};
    }
    case "serve": {
      const server = createServer(await frameworks[call.framework](call.layers));
      server.listen(call.socket ?? { port: 0, host: "127.0.0.1" });
      await once(server, "listening");
      return { url: `http://127.0.0.1:${server.address().port}` };
    }
    case "served":
      return { count: served };
    case "take_with_fake_timers":
      return takeWithFakeTimers(call);
    case "fill_pool":
      for (let i = 0; i < 32; i++) open(call.pipe, (error, fd) => error || close(fd));
      return {};
    case "errors":
      return { count: errors.length, detail: errors.at(-1) };
    case "address_key":
      return { key: addressKey(call.addrs[0]) };
    case "fields":
      return { fields: await client.take(call.limit, call.key, { cost: call.cost }) };
    case "require": {
      const required = createRequire(import.meta.url)("jatah");
      // With two copies of the classes, instanceof would fail in a program that loads the package both ways.
      return { allowed: !isModuleNamespaceObject(required) && required.InvalidError === InvalidError };
    }
    case "together": {
      const start = (one) => (one.after_ms ? setTimeout(one.after_ms, one).then(outcome) : outcome(one));
      return { replies: await Promise.all(call.calls.map(start)) };
    }
    case "acquire":
      permits.push(await acquire(call));
      return { allowed: true };
    case "job": {
      await using permit = await acquire(call);
      return { allowed: permit.decision.allowed, count: ++jobs };
    }
    case "lost":
      return { allowed: permits.at(-1).signal.aborted };
    case "release":
      await permits.pop().release();
      return { allowed: true };
    case "pause":
      await client.pause(call.limit, call.key, call.for_ms, { quota: call.quota });
      return { allowed: true };
    case "flood":
      return flood(call);
    case "take_and_refund": {
      const [{ limit, key, cost }] = call.takes;
      const taken = { decision: (await client.takeAll(call.takes)).results[0], at: Date.now() };
      return { allowed: (await client.refund(limit, key, { cost, taken })).allowed };
    }
    case "take_all": {
      const { allowed, results } = await client.takeAll(call.takes);
      return { allowed, remaining: Math.min(...results.map((result) => result.remaining)) };
    }
    default:
      return decide(call);
  }
}

function kind(error) {
  if (error instanceof DeniedError) return "";
  if (error instanceof InvalidError || error instanceof TypeError) return "invalid";
  if (error instanceof DeadlineError || ["AbortError", "TimeoutError"].includes(error.name)) return "deadline";
  if (error instanceof UnavailableError) return error.uncertain ? "uncertain" : "unavailable";
  throw error;
}

function outcome(call) {
  return run(call).catch((error) => ({ error: kind(error), detail: error.message }));
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await outcome(JSON.parse(line))));
}
process.exit();
