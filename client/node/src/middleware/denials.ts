import type { HeaderValues, Reply } from "../decision.js";
import { monotonic } from "../timers.js";

// A reset or a raised quota takes this long to reach a denied visitor.
const MAX_AGE_MS = 1000;
const MAX_ENTRIES = 10_000;

interface Entry {
  reply: Reply;
  since: number;
  until: number;
}

/** Denials remembers recent 429s by their take, so that a visitor who ignores them does not load the nodes. */
export class Denials {
  /** The oldest entry is first. */
  readonly #entries = new Map<string, Entry>();

  /** Returns the denial of an identical take with its waits counted down, unless it has expired. */
  get(take: string): Reply | undefined {
    const entry = this.#entries.get(take);
    if (!entry) return undefined;
    const now = monotonic();
    return now < entry.until ? countDown(entry.reply, Math.floor(now - entry.since)) : undefined;
  }

  add(take: string, reply: Reply): void {
    const now = monotonic();
    this.#entries.delete(take);
    for (const [oldest, { until }] of this.#entries) {
      if (until > now && this.#entries.size < MAX_ENTRIES) break;
      this.#entries.delete(oldest);
    }
    this.#entries.set(take, { reply, since: now, until: now + Math.min(reply.retry_after_ms ?? Infinity, MAX_AGE_MS) });
  }
}

function countDown(reply: Reply, elapsedMs: number): Reply {
  const retryMs = reply.retry_after_ms == null ? null : reply.retry_after_ms - elapsedMs;
  const resetMs = reply.reset_after_ms == null ? null : Math.max(reply.reset_after_ms - elapsedMs, 1);
  const headers: HeaderValues = { ...reply.headers };
  if (retryMs !== null) {
    const [before, after] = [seconds(retryMs + elapsedMs), seconds(retryMs)];
    for (const [name, value] of Object.entries(headers)) {
      const lower = name.toLowerCase();
      // The reset of a denial repeats Retry-After, unless it is a Unix time.
      const isWait = lower === "retry-after" || (lower.endsWith("ratelimit-reset") && value === before);
      if (isWait) headers[name] = after;
      if (lower === "ratelimit" && value.endsWith(`;t=${before}`)) headers[name] = value.replace(/\d+$/, after);
    }
  }
  return { ...reply, retry_after_ms: retryMs, reset_after_ms: resetMs, headers };
}

function seconds(ms: number): string {
  return String(Math.ceil(ms / 1000));
}
