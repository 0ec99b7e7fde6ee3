import type { Client, Decision, Key } from "./client.js";
import { InvalidError, UnavailableError } from "./errors.js";
import { sleep } from "./transport.js";

export interface MiddlewareOptions<Req> {
  limit: string;
  /** Returns the request's key. A request without one gets a 400. */
  key: (request: Req) => Key | null | undefined | Promise<Key | null | undefined>;
  /** Admits requests while no node can decide, instead of responding with 503. Rejected calls never fail open. */
  failOpen?: boolean;
  /** Is called for each request without a decision. The default logs at most one line in 10 seconds. */
  onError?: (error: unknown, request: Req) => void;
}

/** The common parts of an Express request. For the others, annotate the key function's parameter. */
export interface ExpressRequest {
  ip?: string | undefined;
  get(name: string): string | undefined;
}

export interface ExpressResponse {
  statusCode: number;
  getHeader(name: string): unknown;
  setHeader(name: string, value: string): unknown;
  end(body: string): unknown;
}

/** Returns middleware for Express 4 and 5 that takes one token for each request. */
export function limitExpress<Req extends ExpressRequest>(client: Client, options: MiddlewareOptions<Req>) {
  const decide = decider(client, options);
  return (request: Req, response: ExpressResponse, next: (error?: unknown) => void): void => {
    decide(request, request.get("Accept"))
      .then((verdict) => {
        setHeaders(verdict, request.get("Origin"), {
          get: (name) => String(response.getHeader(name) ?? ""),
          set: (name, value) => response.setHeader(name, value),
        });
        if (!verdict.denial) return next();
        response.statusCode = verdict.denial.status;
        response.end(verdict.denial.body);
      })
      .catch(next); // Express 4 ignores a rejected promise
  };
}

/** Wraps a Request/Response handler, and takes one token for each request. */
export function limitFetch<Req extends Request, Args extends unknown[]>(
  client: Client,
  options: MiddlewareOptions<Req>,
  handler: (request: Req, ...args: Args) => Response | Promise<Response>,
): (request: Req, ...args: Args) => Promise<Response> {
  const decide = decider(client, options);
  return async (request, ...args) => {
    const verdict = await decide(request, request.headers.get("Accept"));
    const source = verdict.denial ?? (await handler(request, ...args));
    if (source instanceof Response && source.status < 200) return source; // an upgrade cannot be copied
    const response = new Response(source.body, source); // the handler's headers may be immutable
    setHeaders(verdict, request.headers.get("Origin"), response.headers);
    return response;
  };
}

interface Verdict {
  headers: Headers;
  denial?: { status: number; body: string };
}

function decider<Req>(client: Client, { limit, key, failOpen, onError = throttledLog() }: MiddlewareOptions<Req>) {
  return async (request: Req, accept?: string | null): Promise<Verdict> => {
    let id: Key | undefined;
    let decision: Decision;
    try {
      id = (await key(request)) ?? "";
      // The request's signal is not used, or a client could fail open by hanging up.
      decision = await client.take(limit, id);
    } catch (error) {
      onError(error, request);
      const keyThrew = id === undefined;
      return undecided(error, Boolean(failOpen) && !keyThrew);
    }
    const headers = new Headers([...decision.headers].filter(([name]) => /^(x-)?ratelimit|^retry-after$/.test(name)));
    if (!decision.allowed) return denied(decision, headers, accept ?? "");
    await sleep(decision.delayMs ?? 0);
    return { headers };
  };
}

function throttledLog(): (error: unknown) => void {
  let next = 0;
  return (error) => {
    if (performance.now() < next) return;
    next = performance.now() + 10_000;
    console.error(`jatah: no decision: ${error}`);
  };
}

function undecided(error: unknown, failOpen: boolean): Verdict {
  const headers = new Headers();
  if (error instanceof UnavailableError) return failOpen && !error.mustDeny ? { headers } : unavailable(headers, 1000);
  if (error instanceof InvalidError && error.problem.field?.startsWith("key")) {
    return problem(headers, 400, "Rejected, because the rate limit key is missing or invalid.");
  }
  return problem(headers, 500, "The limiter is misconfigured.");
}

function unavailable(headers: Headers, waitMs: number): Verdict {
  headers.set("Retry-After", String(Math.ceil(waitMs / 1000)));
  return problem(headers, 503, "The request could not be decided; try again.", { retry_after_ms: waitMs });
}

function denied({ limit, source, blocked, retryAfterMs }: Decision, headers: Headers, accept: string): Verdict {
  if (source === "deny") return unavailable(headers, retryAfterMs || 1000);
  let detail = "Too many requests; retry after retry_after_ms milliseconds.";
  if (blocked) {
    headers.set("Jatah-Blocked", "true");
    detail = "The operator of this service has blocked these requests.";
  } else if (retryAfterMs === null) {
    detail = "The limit does not allow this request, and waiting will not help.";
  }
  if (accept.includes("text/html")) return page(headers);
  return problem(headers, 429, detail, { blocked, violated: [limit], retry_after_ms: retryAfterMs });
}

const PROBLEMS = {
  400: { type: "urn:jatah:problem:bad-request", title: "Bad Request" },
  429: { type: "urn:jatah:problem:rate-limited", title: "Too Many Requests" },
  500: { type: "urn:jatah:problem:internal", title: "Internal Server Error" },
  503: { type: "urn:jatah:problem:unavailable", title: "Service Unavailable" },
};

function problem(headers: Headers, status: keyof typeof PROBLEMS, detail: string, fields?: object): Verdict {
  headers.set("Content-Type", "application/problem+json");
  const body = JSON.stringify({ ...PROBLEMS[status], status, detail, ...fields }) + "\n";
  return { headers, denial: { status, body } };
}

function page(headers: Headers): Verdict {
  headers.set("Content-Type", "text/html; charset=utf-8");
  const when = retryIn(headers.get("Retry-After"));
  const body =
    '<!doctype html><html lang="en"><meta name="viewport" content="width=device-width">' +
    `<title>Too many requests</title><h1>Too many requests</h1><p>Try again ${when}.</p></html>\n`;
  return { headers, denial: { status: 429, body } };
}

function retryIn(header: string | null): string {
  if (!header) return "later";
  for (const [unit, seconds] of Object.entries({ days: 86400, hours: 3600, minutes: 60, seconds: 1 })) {
    if (Number(header) >= 2 * seconds) return `in ${Math.ceil(Number(header) / seconds)} ${unit}`;
  }
  return "in 1 second";
}

const EXPOSED =
  "Retry-After, RateLimit, RateLimit-Policy, X-RateLimit-Limit, X-RateLimit-Remaining, X-RateLimit-Reset, " +
  "RateLimit-Limit, RateLimit-Remaining, RateLimit-Reset";

function setHeaders(verdict: Verdict, origin: string | null | undefined, out: Pick<Headers, "get" | "set">): void {
  for (const [name, value] of verdict.headers) out.set(name, value);
  if (verdict.denial) out.set("Cache-Control", "no-store");
  if (!origin) return;
  const exposed = out.get("Access-Control-Expose-Headers");
  out.set("Access-Control-Expose-Headers", exposed ? `${exposed}, ${EXPOSED}` : EXPOSED);
  // A CORS handler behind the middleware never sees a denial. Browsers accept "*" only without cookies.
  const corsHasRun = out.get("Access-Control-Allow-Origin") || out.get("Vary")?.includes("Origin");
  if (verdict.denial && !corsHasRun) out.set("Access-Control-Allow-Origin", "*");
}
