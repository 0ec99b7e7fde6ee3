/** The base class of this package's errors. A denial is a result, not an error. */
export class JatahError extends Error {
  override name = this.constructor.name;
}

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

/** The tokens will not be available before the timeout of a wait. */
export class DeadlineError extends JatahError {}
