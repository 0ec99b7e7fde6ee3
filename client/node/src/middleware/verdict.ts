// The responses of the middleware. They match those of the embedded Go middleware byte for byte.
import type { HeaderValues, Reply } from "../decision.js";
import { PROBLEM } from "../errors.js";
import type { LocalDecision } from "./fallback.js";

/** What to do with a request. An empty verdict passes it on untouched. */
export interface Verdict {
  headers?: HeaderValues;
  /** The response to send instead of calling the handler. */
  denial?: { status: number; body: string };
  /**
   * Is set for a preflight, and must be told once whether its response was free. Drop the body of that response, so
   * that a forged preflight gets no content.
   */
  settle?: (free: boolean) => void;
}

const PROBLEMS = {
  400: { type: PROBLEM + "bad-request", title: "Bad Request" },
  429: { type: PROBLEM + "rate-limited", title: "Too Many Requests" },
  500: { type: PROBLEM + "internal", title: "Internal Server Error" },
  503: { type: PROBLEM + "unavailable", title: "Service Unavailable" },
};

export function badKey(): Verdict {
  return problem(400, "Rejected, because the rate limit key is missing or invalid.");
}

export function misconfigured(): Verdict {
  return problem(500, "The limiter is misconfigured.");
}

export function untrustedProxy(cause: string): Verdict {
  return problem(500, `The server is misconfigured: ${cause}.`, {}, { type: PROBLEM + "untrusted-proxy" });
}

export function unavailable(waitMs = 1000, headers: HeaderValues = {}): Verdict {
  const detail = "The service is temporarily unavailable; try again later.";
  return problem(503, detail, { ...headers, ...retryAfter(waitMs) }, { retry_after_ms: waitMs });
}

/** Returns the 429 of a decision in this process, which has no rate limit headers. */
export function limitedLocally(violated: string[], { waitMs, cost, blocked }: LocalDecision, accept: string): Verdict {
  const wait = waitMs === Infinity ? {} : { retry_after_ms: waitMs, headers: retryAfter(waitMs) };
  return tooMany(violated, { cost, blocked, ...wait }, accept);
}

/** Returns the 429 for a node's denial. If the node omits the rate limit headers, the body names no limit either. */
export function limited(limit: string, reply: Reply, accept: string): Verdict {
  const showsLimit = Object.keys(reply.headers ?? {}).some((name) => /ratelimit/i.test(name));
  return tooMany(showsLimit ? [limit] : undefined, reply, accept);
}

function tooMany(violated: string[] | undefined, reply: Reply, accept: string): Verdict {
  const { blocked, retry_after_ms: waitMs = null } = reply;
  const headers = { ...reply.headers };
  let detail: string;
  if (blocked) {
    headers["Jatah-Blocked"] = "true";
    detail = "The operator of this service has blocked these requests.";
  } else if (waitMs === null) {
    detail = "The limit does not allow this request, and waiting will not help.";
  } else {
    const seconds = Math.ceil(waitMs / 1000);
    detail = `Too many requests; try again in ${seconds > 1 ? `${seconds} seconds` : "1 second"}.`;
  }
  if (accept.includes("text/html")) {
    return page(headers, waitMs === null ? detail : `Try again in ${duration(Math.ceil(waitMs / 1000))}.`);
  }
  return problem(429, detail, headers, { blocked, cost: reply.cost || undefined, violated, retry_after_ms: waitMs });
}

function retryAfter(waitMs: number): HeaderValues {
  return { "Retry-After": String(Math.ceil(waitMs / 1000)) };
}

function problem(status: keyof typeof PROBLEMS, detail: string, headers?: HeaderValues, fields?: object): Verdict {
  const body = JSON.stringify({ ...PROBLEMS[status], status, detail, ...fields }) + "\n";
  return { headers: { ...headers, "Content-Type": "application/problem+json" }, denial: { status, body } };
}

function page(headers: HeaderValues, advice: string): Verdict {
  const body =
    '<!doctype html><html lang="en"><meta name="viewport" content="width=device-width">' +
    `<title>Too many requests</title><h1>Too many requests</h1><p>${advice}</p></html>\n`;
  return { headers: { ...headers, "Content-Type": "text/html; charset=utf-8" }, denial: { status: 429, body } };
}

function duration(seconds: number): string {
  for (const [unit, length] of Object.entries({ days: 86400, hours: 3600, minutes: 60, seconds: 1 })) {
    if (seconds >= 2 * length) return `${Math.ceil(seconds / length)} ${unit}`;
  }
  return "1 second";
}
