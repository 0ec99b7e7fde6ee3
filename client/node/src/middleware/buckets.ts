import type { Bucket } from "../decision.js";
import { monotonic } from "../timers.js";
import { Table } from "./table.js";

/** Token buckets for each key, in this process. A bucket is stored as the time at which it is full again (GCRA). */
export class Buckets {
  /** Eviction refills a key, so the fullest go first. A flood of new keys then cannot push out an empty one. */
  readonly #fullAt = new Table<number[]>((times) => Math.max(...times));

  /**
   * Spends tokens from all buckets and returns 0. Otherwise it spends none, and returns the milliseconds until they
   * are there, or Infinity. The bucket at the index `empty`, or else the last, is not full before emptyFullAt.
   * A key keeps its usage under another rule.
   */
  take(key: string, rule: readonly Bucket[], cost = 1, empty = 0, emptyFullAt = 0): number {
    if (cost === 0) return 0;
    const now = monotonic();
    const fullAt = [...(this.#fullAt.get(key) ?? [])];
    const drained = Math.min(empty, rule.length - 1);
    fullAt[drained] = Math.max(fullAt[drained] ?? 0, emptyFullAt);
    let waitMs = 0;
    for (const [i, bucket] of rule.entries()) {
      if (cost > bucket.burst) return Infinity;
      const start = Math.max(fullAt[i] ?? 0, now);
      // Rounding errors must not deny the last token of a burst.
      const toleranceMs = Math.min(refillMs(bucket, 1), 1) / 2;
      waitMs = Math.max(waitMs, start - now - refillMs(bucket, bucket.burst - cost) - toleranceMs);
      fullAt[i] = start + refillMs(bucket, cost);
    }
    if (waitMs === 0) this.#fullAt.set(key, fullAt);
    return Math.ceil(waitMs);
  }
}

/** Returns the time in which a bucket gains a number of tokens. */
export function refillMs(bucket: Bucket, tokens: number): number {
  return (tokens * 1000) / bucket.per_second;
}
