import { performance } from "../timers.js";

const MAX_KEYS = 10_000;

/** A token bucket for each key, in this process. A bucket is stored as the time at which it is full again (GCRA). */
export class Buckets {
  readonly #intervalMs: number;
  readonly #burst: number;
  readonly #fullAt = new Map<string, number>();

  constructor(perSecond: number, burst: number) {
    this.#intervalMs = 1000 / perSecond;
    this.#burst = burst;
  }

  /** Spends tokens and returns 0, or returns the milliseconds until they are there. No cost exceeds the burst. */
  take(key: string, cost = 1): number {
    const now = performance.now();
    const tokens = Math.min(cost, this.#burst);
    const refillMs = Math.max((this.#fullAt.get(key) ?? now) - now, 0);
    const waitMs = refillMs - (this.#burst - tokens) * this.#intervalMs;
    if (waitMs > 0) return Math.ceil(waitMs);
    if (this.#fullAt.size >= MAX_KEYS && !this.#fullAt.has(key)) this.#evict();
    this.#fullAt.set(key, now + refillMs + tokens * this.#intervalMs);
    return 0;
  }

  /** Evicts the fullest quarter. Eviction refills a bucket, so a flood of new keys must not push out an empty one. */
  #evict(): void {
    const fullestFirst = [...this.#fullAt].sort(([, a], [, b]) => a - b);
    for (const [key] of fullestFirst.slice(0, MAX_KEYS / 4)) this.#fullAt.delete(key);
  }
}
