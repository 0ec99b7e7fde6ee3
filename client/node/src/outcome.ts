// How the client reads a response: as a result, as an error that is final, or as a failure that a retry may cure.
import type { HeaderValues, Reply } from "./decision.js";
import { InvalidError, PROBLEM, type Problem } from "./errors.js";
import type { HttpResponse } from "./network.js";

/** The JSON of a response, or of one element of a batch. */
export type Body = Reply & Problem & { results?: (Body & { error?: Problem })[] };

export interface Failure {
  /** Unsent: try another node at once. Rejected: nothing was done, try later. Unknown: it may have been applied. */
  outcome: "unsent" | "rejected" | "unknown";
  message: string;
  cause?: unknown;
  /** The node itself works, and need not be avoided. */
  healthy?: boolean;
  /** The failure is no outage, however long the nodes stay silent afterwards. */
  mustDeny?: boolean;
  /** Try the remaining nodes, but do not pause and start over. */
  lastRound?: boolean;
  retryAfterMs?: number;
}

export function parse(text: string): Body {
  try {
    return Object(JSON.parse(text));
  } catch {
    return {}; // a proxy's error page
  }
}

const RESULTS = ["results", "allowed", "remaining", "permit", "released", "paused"];

/** Reports whether the response has a result, which may be a denial. */
export function isResult(status: number, body: Body): boolean {
  if (status === 429 || status === 503) return "allowed" in body;
  return status === 200 && RESULTS.some((name) => name in body);
}

/** Reports whether a working node has answered, unlike a node that is not ready or a proxy without a backend. */
export function isSignOfLife(status: number, body: Body): boolean {
  if (body.type === PROBLEM + "not-ready") return false;
  return status < 500 || "allowed" in body || String(body.type).startsWith(PROBLEM);
}

/** Classifies an error response, or the error of one take in a batch. corrects marks a refund or a charge. */
export function classify(problem: Problem, retryAfter: unknown, corrects = false): Failure | InvalidError {
  const { status = 500 } = problem;
  const message = `status ${status}: ${problem.detail ?? "not a response of the Jatah API"}`;
  // A joining node says this with 503. A stopping node says it with 408, on an idle connection that it closes.
  if (problem.type === PROBLEM + "not-ready") return { outcome: "unsent", message };
  const refused = status === 429 || status === 503;
  if (status < 500 && !refused) return new InvalidError(message, problem);
  if (!refused) return { outcome: "unknown", message };
  if (problem.reason === "no-owner") return { outcome: "unsent", message, mustDeny: true };
  if (problem.type === PROBLEM + "unavailable") return { outcome: "unknown", message, healthy: true };
  // Envoy also sends a 503 if a node resets the connection after applying a refund or a charge.
  const fromProxy = !String(problem.type).startsWith(PROBLEM);
  if (corrects && status === 503 && fromProxy) return { outcome: "unknown", message };
  return { outcome: "rejected", message, healthy: true, retryAfterMs: 1000 * Number(retryAfter) || 0 };
}

export function rateLimitHeaders({ headers }: HttpResponse): HeaderValues {
  const found: HeaderValues = {};
  for (const name in headers) {
    if (name.includes("ratelimit") || name === "retry-after") found[name] = String(headers[name]);
  }
  return found;
}
