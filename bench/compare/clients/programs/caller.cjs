// Usage: caller.cjs jatah|Redis ADDRESS [store]
//
// With "store", it calls a store of express-rate-limit, and ADDRESS may list several servers.
// Each line of input is a turn: "CALLERS MILLISECONDS". The answer is "CPU_MICROSECONDS CALLS".
const { createInterface } = require("node:readline");
const { jatahClient, redisTake, storeHit } = require("./limiters.cjs");

const [peer, address, store] = process.argv.slice(2);
const take = newTake();

function newTake() {
  if (store) return storeHit(peer, address);
  if (peer === "Redis") return redisTake(address);
  const client = jatahClient(address);
  return (key) => client.take("api", key);
}

async function turn(callers, milliseconds) {
  const before = process.cpuUsage();
  const end = performance.now() + milliseconds;
  let calls = 0;
  const caller = async () => {
    do {
      await take(`user:${Math.floor(Math.random() * 100_000)}`);
      calls++;
    } while (performance.now() < end);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const { user, system } = process.cpuUsage(before);
  process.stdout.write(`${user + system} ${calls}\n`);
}

createInterface({ input: process.stdin })
  .on("line", (line) => turn(...line.split(" ").map(Number)))
  .on("close", () => process.exit());
