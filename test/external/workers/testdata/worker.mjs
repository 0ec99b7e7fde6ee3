// A worker that runs jobs and makes calls. service_test.go describes the service.
import { Client } from "../../../../client/node/dist/index.js";

const { SERVERS, SERVICE, WORKER } = process.env;
const key = "acme";
const client = new Client({ addresses: SERVERS.split(",") });

async function get(what, signal) {
  const response = await fetch(`${SERVICE}/${what}/${WORKER}`, { signal });
  await response.arrayBuffer();
  return response;
}

async function runJob() {
  await using permit = await client.acquire("running", key, { wait: true });
  try {
    await get("job", permit.signal);
  } catch (error) {
    if (!permit.signal.aborted) throw error;
    await get("lost");
  }
}

async function makeCall() {
  await client.wait("calls", key);
  const pause = (await get("call")).headers.get("retry-after");
  if (pause) await client.pause("calls", key, 1000 * Number(pause));
}

async function repeat(step) {
  for (;;) await step();
}

await Promise.all([repeat(runJob), repeat(makeCall)]);
