// The timers and the clock of this package, which uses no global ones. An application's tests may replace those with
// fakes. A fake timer that is discarded would stall a shared client for good, and a denial that is remembered on a fake
// clock could last for hours.
export let { clearTimeout, performance, setTimeout } = globalThis;
/** Runs a callback after this turn of the event loop. Edge runtimes have no setImmediate. */
export let defer = (callback: () => void): unknown => setTimeout(callback);

/** @internal Uses Node's own modules, because Jest can fake the globals even before this package is loaded. */
export function useNodeTimers(timers: typeof import("node:timers"), hooks: { performance: unknown }): void {
  ({ clearTimeout, setImmediate: defer, setTimeout } = timers);
  performance = hooks.performance as Performance;
}
