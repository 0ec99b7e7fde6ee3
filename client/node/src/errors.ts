import type { Decision } from "./decision.js";

/** The base class of this package's errors. A denial is a result, not an error. */
export class JatahError extends Error {}

/** The start of the type of each problem that a node reports. */
export const PROBLEM = "urn:jatah:problem:";

/** An error response of a node (RFC 9457). */
export interface Problem {
  type?: string;
  status?: number;
  detail?: string;
  field?: string;
  reason?: string;
}

/** The call was rejected, for example for a wrong token or an empty key. Repeating it will not help. */
export class InvalidError extends JatahError {
  constructor(message: string, readonly problem: Problem = {}) {
    super(message);
  }
}

/** No node gave a result. */
export class UnavailableError extends JatahError {
  /** The call may have been applied, so repeating it may count twice. */
  uncertain = false;
  /**
   * Do not fail open. It is false only if no node has answered anything for a whole timeout. Otherwise the cause may
   * be a flood, which must not turn the limit off, or a limit whose own fallback denies.
   */
  mustDeny = true;
}

/** The tokens or the permit will not be available before the timeout of a wait. */
export class DeadlineError extends JatahError {}

/** The key has no free permit. Only this denial throws, so that the work after `await using` cannot run by accident. */
export class DeniedError extends JatahError {
  constructor(readonly decision: Decision) {
    super(`the limit ${decision.limit} has denied a permit: ${decision.reason ?? "none is free"}`);
  }
}

// Next.js puts a minified copy of this package into each bundle, and one client may serve them all. So the errors get
// fixed names, and instanceof also accepts the same class of another copy.
const types = { JatahError, InvalidError, UnavailableError, DeadlineError, DeniedError };
for (const [name, type] of Object.entries(types)) {
  const brand = Symbol.for(`jatah.${name}`);
  Object.defineProperties(type.prototype, { name: { value: name, writable: true }, [brand]: { value: true } });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: typeof JatahError, error: object) {
      return this === type ? brand in Object(error) : this.prototype.isPrototypeOf(error);
    },
  });
}
