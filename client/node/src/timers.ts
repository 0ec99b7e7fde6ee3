// The timers and the clock of this package, which uses no global ones. An application's tests may replace those with
// fakes. A fake timer that is discarded would stall a shared client for good, and a denial that is remembered on a fake
// clock could last for hours.
export let { clearTimeout, performance, setTimeout } = globalThis;
const { Date } = globalThis;
/** Runs a callback after this turn of the event loop. Edge runtimes have no setImmediate. */
export let defer = (callback: () => void): unknown => setTimeout(callback);

/** @internal Uses Node's own modules, because Jest can fake the globals even before this package is loaded. */
export function useNodeTimers(timers: typeof import("node:timers"), hooks: { performance: unknown }): void {
  ({ clearTimeout, setImmediate: defer, setTimeout } = timers);
  performance = hooks.performance as Performance;
}

/** A smaller difference between the two clocks may be the noise of reading them. */
const LEAST_STEP_MS = 50;
const origin = Date.now() - performance.now();
let missedMs = 0;

/**
 * The clock by which keys refill, and by which denials and blocks end. It is performance.now plus the milliseconds that
 * performance.now has missed, because it stops while the machine is suspended. Only the wall clock shows that time. It
 * is followed forward but never back, so setting it back changes nothing.
 */
export function monotonic(): number {
  const wall = Date.now(); // first, so that a delay between the two readings does not look like a suspension
  const now = performance.now();
  const missed = Math.floor(wall - now - origin);
  if (missed > missedMs + LEAST_STEP_MS) missedMs = missed;
  return now + missedMs;
}
