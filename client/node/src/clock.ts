import { clearTimeout, performance, setTimeout } from "./timers.js";

/** The longest delay that setTimeout accepts, about 24 days. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/**
 * A clock for deadlines, in milliseconds, that stands still while the event loop is blocked. Without it, a handler
 * that computes for two seconds would time out every pending call, although the responses are waiting to be read.
 *
 * A pending alarm makes the clock tick once per step. So if two ticks are much further apart, the loop was blocked or
 * no call was pending, and the gap counts as only two steps. A reading is no tick, because one long turn of the loop
 * may consist of thousands of takes that each read the clock.
 */
export class Clock {
  readonly stepMs: number;
  #time = 0;
  #tickedAt = performance.now();

  constructor(timeoutMs: number) {
    this.stepMs = Math.min(Math.max(timeoutMs / 10, 1), 50);
  }

  now(): number {
    return this.#time + Math.min(performance.now() - this.#tickedAt, 2 * this.stepMs);
  }

  /** Notes that the event loop has turned, and returns the time. */
  tick(): number {
    this.#time = this.now();
    this.#tickedAt = performance.now();
    return this.#time;
  }

  /**
   * Calls ring when the clock has reached time, but never synchronously. It returns a function that cancels. An alarm
   * in the background does not keep the process alive.
   */
  alarm(time: number, ring: () => void, background = false): () => void {
    const arm = () => {
      const next = setTimeout(check, Math.min(Math.max(Math.ceil(time - this.now()), 1), this.stepMs));
      if (background) next.unref?.(); // outside Node, a timer is a number
      return next;
    };
    const check = () => {
      if (this.tick() >= time) ring();
      else timer = arm();
    };
    let timer = arm();
    return () => clearTimeout(timer);
  }

  sleep(ms: number, background = false): Promise<void> {
    return new Promise((resolve) => this.alarm(this.now() + ms, resolve, background));
  }
}

/**
 * Sleeps for at least ms of real time, or until the signal aborts, which is no error. One timer would not do, because
 * it may fire early or overflow. A sleep in the background does not keep the process alive.
 */
export async function sleep(ms: number, how: { signal?: AbortSignal; background?: boolean } = {}): Promise<void> {
  const { signal, background } = how;
  const end = performance.now() + ms;
  for (let left = ms; left > 0 && !signal?.aborted; left = end - performance.now()) {
    await new Promise<void>((resolve) => {
      const wake = () => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", wake);
        resolve();
      };
      const timer = setTimeout(wake, Math.min(left, MAX_TIMER_MS));
      if (background) timer.unref?.(); // outside Node, a timer is a number
      signal?.addEventListener("abort", wake);
    });
  }
}
