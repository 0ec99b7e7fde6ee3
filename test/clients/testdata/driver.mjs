// Runs the scenarios' operations on the installed Node client. Each line of input and output is a JSON object.
import { once } from "node:events";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import { Client, DeadlineError, InvalidError, limitExpress, limitFetch, UnavailableError } from "jatah";

let client;
let errors = 0;

const frameworks = {
  async express(options) {
    const { default: express } = await import("express");
    return express()
      .use(limitExpress(client, { ...options, key: (req) => req.get("X-Key") }))
      .get("/", (_, res) => res.send("ok"));
  },
  fetch(options) {
    const handle = limitFetch(client, { ...options, key: (req) => req.headers.get("X-Key") }, () => new Response("ok"));
    return async (req, res) => {
      const response = await handle(new Request(`http://localhost${req.url}`, { headers: req.headers }));
      res.writeHead(response.status, Object.fromEntries(response.headers)).end(await response.text());
    };
  },
};

async function reserve({ limit, key, cost, plan, commit }) {
  const abandoned = new Error("the work failed");
  let result;
  try {
    await client.withReservation(limit, key, { cost, plan }, async (reservation) => {
      result = reservation;
      if (commit === undefined) throw abandoned;
      if (reservation.allowed) await reservation.commit(commit);
    });
  } catch (error) {
    if (error !== abandoned) throw error;
  }
  return result;
}

const summary = ({ remaining, allowed = remaining > 0 }) => ({ allowed, remaining });

async function run(call) {
  const { op, limit, key = "", cost, plan } = call;
  switch (op) {
    case "new":
      client = new Client({ addresses: call.addrs, token: call.token, timeoutMs: call.timeout_ms || undefined });
      return {};
    case "serve": {
      const app = await frameworks[call.framework]({ limit, failOpen: call.fail_open, onError: () => errors++ });
      const server = createServer({ maxHeaderSize: 4 << 20 }, app).listen(0, "127.0.0.1");
      await once(server, "listening");
      return { url: `http://127.0.0.1:${server.address().port}` };
    }
    case "errors":
      return { count: errors };
    case "take_all": {
      const { allowed, results } = await client.takeAll(call.takes);
      return { allowed, remaining: Math.min(...results.map((result) => result.remaining)) };
    }
    case "reserve":
      return summary(await reserve(call));
    default:
      return summary(await client[op](limit, key, { cost, plan, timeoutMs: call.deadline_ms || undefined }));
  }
}

function kind(error) {
  if (error instanceof InvalidError) return "invalid";
  if (error instanceof DeadlineError) return "deadline";
  if (error instanceof UnavailableError) return error.uncertain ? "uncertain" : "unavailable";
  throw error;
}

for await (const line of createInterface({ input: process.stdin })) {
  const result = await run(JSON.parse(line)).catch((error) => ({ error: kind(error), detail: error.message }));
  console.log(JSON.stringify(result));
}
process.exit();
