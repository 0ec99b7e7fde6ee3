// This file must compile against the package's declarations. test/take-all.test.mjs checks that.
import type { Client } from "jatah";

export async function send(client: Client, url: string): Promise<void> {
  await using permit = await client.acquire("jobs", "ada", { wait: true, timeoutMs: 60_000 });
  const response = await fetch(url, { signal: permit.signal });
  if (response.status === 429) await client.pause("hooks", "ada", 30_000);
}
