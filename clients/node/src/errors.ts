/** The base class of this package's errors. A denial is a result, not an error. */
export class JatahError extends Error {
  override name = this.constructor.name;
}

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
  /** Do not fail open: the limit's fallback denies, or this process has run out of connections. */
  mustDeny = false;
}

/** The tokens will not be available before the timeout of a wait. */
export class DeadlineError extends JatahError {}
