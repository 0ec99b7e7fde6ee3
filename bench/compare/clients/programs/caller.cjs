// Usage: caller.cjs jatah|Redis ADDRESS
//
// Each line of input is a turn: "CALLERS MILLISECONDS". The answer is "CPU_MICROSECONDS CALLS".
const { createInterface } = require("node:readline");
const { jatahClient, redisTake } = require("./limiters.cjs");

const [peer, address] = process.argv.slice(2);
const client = peer === "jatah" && jatahClient(address);
const take = client ? (key) => client.take("api", key) : redisTake(address);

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
