import { InvalidError, type Problem, UnavailableError } from "./errors.js";

export interface Config {
  /** The nodes, as "host:port" or URLs. The default scheme is http. */
  addresses: readonly string[];
  token?: string;
  /** The deadline of a call and its retries, 1000 by default. Refund, charge, commit and cancel get 10 times it. */
  timeoutMs?: number;
}

export interface Call {
  path: string;
  /** Without a body, the call is a GET. */
  body?: object;
  idempotencyKey?: string;
  /** The call may be repeated even without an idempotency key. */
  safe?: boolean;
  /** The call records usage, so it is retried for long enough to outlast a failover. */
  settles?: boolean;
  /** An earlier deadline, on the clock of performance.now. */
  deadline?: number;
}

interface Address {
  url: string;
  failedAt: number;
}

interface Failure {
  /** Unsent: try another node at once. Rejected: nothing was done, try later. Unknown: it may have been applied. */
  outcome: "unsent" | "rejected" | "unknown";
  message: string;
  cause?: unknown;
  /** The node itself works, and need not be avoided. */
  healthy?: boolean;
  mustDeny?: boolean;
  retryAfterMs?: number;
}

type Attempt = Failure | { outcome: "done"; result: object };

const AVOID_MS = 10_000;
const MAX_ROUNDS = 4;
// fetch opens a connection for each concurrent request. Under a flood that takes so long that all of them time out.
const MAX_IN_FLIGHT = 64;
// Nodes keep an idempotency key for a minute. A later retry could be applied twice.
const IDEMPOTENCY_WINDOW_MS = 50_000;
const PROBLEM = "urn:jatah:problem:";

/** Transport chooses nodes and retries calls. fetch pools connections, and drops idle ones long before a node does. */
export class Transport {
  readonly #addresses: Address[];
  readonly #headers = new Headers({ "Content-Type": "application/json" });
  readonly #timeoutMs: number;
  readonly #waiting: (() => void)[] = [];
  #current: number;
  #inFlight = 0;
  /** When a request last found all connections busy. */
  #saturatedAt = -Infinity;
  /** The start of the first call since the last answer. */
  #silentSince = Infinity;

  constructor({ addresses, token, timeoutMs = 1000 }: Config) {
    if (addresses.length === 0) throw new TypeError("addresses must not be empty");
    if (!(timeoutMs > 0)) throw new RangeError("timeoutMs must be positive");
    this.#addresses = addresses.map((address) => ({ url: baseURL(address), failedAt: -Infinity }));
    this.#current = Math.floor(Math.random() * addresses.length);
    this.#timeoutMs = timeoutMs;
    if (token) this.#headers.set("Authorization", `Bearer ${token}`);
  }

  /** Returns the response's fields in camel case, and its headers. */
  async send<T>(call: Call): Promise<T> {
    const begin = performance.now();
    this.#silentSince = Math.min(this.#silentSince, begin);
    try {
      return await this.#retry<T>(call);
    } catch (error) {
      // A flood must not get past the limit. Stalled nodes keep all connections busy too, but then no call succeeds.
      const saturated = this.#saturatedAt > begin - this.#timeoutMs;
      const flooded = saturated && begin - this.#silentSince < 3 * this.#timeoutMs;
      if (error instanceof UnavailableError) error.mustDeny ||= flooded;
      throw error;
    }
  }

  async #retry<T>(call: Call): Promise<T> {
    const totalMs = Math.min(this.#timeoutMs * (call.settles ? 10 : 1), IDEMPOTENCY_WINDOW_MS);
    const deadline = Math.min(performance.now() + totalMs, call.deadline ?? Infinity);
    const repeatable = call.safe || call.idempotencyKey !== undefined;
    const attemptMs = repeatable ? this.#timeoutMs / 2 : this.#timeoutMs;
    const failures: Failure[] = [];

    for (let round = 1; ; round++) {
      for (const address of this.#order()) {
        const leftMs = deadline - performance.now();
        if (leftMs < 1) throw unavailable(call, failures);
        const attempt = await this.#pooled(address.url, call, Math.min(attemptMs, leftMs));
        if (attempt.outcome === "done") {
          address.failedAt = -Infinity;
          return attempt.result as T;
        }
        failures.push(attempt);
        if (!attempt.healthy) this.#avoid(address);
        if (attempt.outcome === "unknown" && !repeatable) throw unavailable(call, failures);
        if (attempt.outcome === "rejected") break;
      }
      // A failover may take more rounds than usual, but there is none to wait for if no node can be reached.
      const awaitsFailover = call.settles && failures.some((failure) => failure.outcome !== "unsent");
      const wasLast = round >= MAX_ROUNDS && !awaitsFailover;
      const pauseMs = (failures.at(-1)?.retryAfterMs || 0) + Math.random() * Math.min(10 * 2 ** round, 1000);
      if (wasLast || performance.now() + pauseMs >= deadline) throw unavailable(call, failures);
      await sleep(pauseMs);
    }
  }

  /** Lists the addresses from the current one on. Those that failed recently come last, the oldest failure first. */
  #order(): Address[] {
    const horizon = performance.now() - AVOID_MS;
    return [...this.#addresses.slice(this.#current), ...this.#addresses.slice(0, this.#current)]
      .sort((a, b) => Math.max(a.failedAt, horizon) - Math.max(b.failedAt, horizon));
  }

  #avoid(address: Address): void {
    address.failedAt = performance.now();
    this.#current = this.#addresses.indexOf(this.#order()[0] ?? address);
  }

  /** Makes an attempt when a connection is free, unless that leaves the node less than half of the time. */
  async #pooled(url: string, call: Call, timeoutMs: number): Promise<Attempt> {
    const end = performance.now() + timeoutMs;
    if (++this.#inFlight > MAX_IN_FLIGHT) {
      this.#saturatedAt = performance.now();
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
    try {
      const leftMs = end - performance.now();
      if (leftMs >= timeoutMs / 2) return await this.#attempt(url, call, leftMs);
      // The pause outlasts a decision's deadline, so only calls that record usage queue again.
      return { outcome: "rejected", message: "all connections are busy", healthy: true, retryAfterMs: this.#timeoutMs };
    } finally {
      this.#inFlight--;
      this.#waiting.shift()?.();
    }
  }

  async #attempt(url: string, call: Call, timeoutMs: number): Promise<Attempt> {
    // Bad arguments throw here, where they cannot be mistaken for a failed node.
    const headers = new Headers(this.#headers);
    if (call.idempotencyKey !== undefined) headers.set("Idempotency-Key", call.idempotencyKey);
    const body = call.body && JSON.stringify(call.body);
    const method = body ? "POST" : "GET";
    const signal = AbortSignal.timeout(Math.ceil(timeoutMs));
    let response: Response;
    let text: string;
    try {
      response = await fetch(url + call.path, { method, headers, body, signal, redirect: "manual" });
      text = await response.text();
    } catch (error) {
      return noResponse(url, error as Error);
    }
    if (response.status < 500) this.#silentSince = Infinity;
    return classify(url, call, response, parse(text));
  }
}

function baseURL(address: string): string {
  const url = new URL(address.includes("://") ? address : `http://${address}`);
  if (!/^https?:$/.test(url.protocol) || url.username || url.password) {
    throw new TypeError("an address must be host:port, or an http or https URL without credentials");
  }
  return url.origin + url.pathname.replace(/\/+$/, "");
}

function unavailable(call: Call, failures: Failure[]): UnavailableError {
  const last = failures.at(-1);
  const error = new UnavailableError(last?.message ?? "no time was left for the call", { cause: last?.cause });
  error.uncertain = call.body !== undefined && failures.some((failure) => failure.outcome === "unknown");
  error.mustDeny = failures.some((failure) => failure.mustDeny);
  return error;
}

type SystemError = Error & { code?: string; syscall?: string };

/** Classifies an error of fetch. A timeout is always unknown, because fetch does not say whether it had connected. */
function noResponse(url: string, error: Error): Failure {
  const cause = (error.cause ?? error) as SystemError;
  const causes: SystemError[] = cause instanceof AggregateError ? cause.errors : [cause]; // one for each IP address
  return {
    outcome: causes.every(precedesRequest) ? "unsent" : "unknown",
    message: `no response from ${url}: ${cause.message || cause.code}`,
    cause,
    // A flood of requests can use up the sockets, and must not turn the limit off.
    mustDeny: causes.every(({ code = "" }) => ["EMFILE", "ENFILE", "EADDRNOTAVAIL"].includes(code)),
  };
}

function precedesRequest({ syscall, code = "" }: SystemError): boolean {
  return syscall === "connect" || syscall === "getaddrinfo" || /CONNECT_TIMEOUT|CERT|UNABLE_TO_VERIFY/.test(code);
}

function classify(url: string, call: Call, { ok, status, headers }: Response, body: object): Attempt {
  const refused = status === 429 || status === 503;
  const isResult = ok && ["allowed", "remaining", "results"].some((field) => field in body);
  const isDenial = refused && "allowed" in body;
  if (isResult || isDenial) return { outcome: "done", result: { ...body, headers } };

  const problem: Problem = { ...body, status };
  const message = `${url} responded with ${status}: ${problem.detail ?? "not a response of the Jatah API"}`;
  if (status < 500 && !refused) throw new InvalidError(message, problem);
  if (!refused) return { outcome: "unknown", message };
  if (problem.reason === "no-owner") {
    // With an idempotency key, an owner keeps what it has counted for the retry.
    return { outcome: call.idempotencyKey ? "unknown" : "unsent", message, mustDeny: true };
  }
  if (problem.type === PROBLEM + "not-ready") return { outcome: "unsent", message };
  if (problem.type === PROBLEM + "unavailable") return { outcome: "unknown", message, healthy: true };
  return { outcome: "rejected", message, healthy: true, retryAfterMs: 1000 * Number(headers.get("Retry-After")) };
}

function parse(text: string): object {
  try {
    return Object(JSON.parse(text, camelCase));
  } catch {
    return {}; // a proxy's error page
  }
}

function camelCase(_name: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  const rename = (name: string) => name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [rename(name), field]));
}

/** Sleeps for at least ms. One timer would not do: it may fire early, and overflows after 24 days. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  const end = performance.now() + ms;
  for (let left = ms; left > 0 && !signal?.aborted; left = end - performance.now()) {
    await new Promise<void>((resolve) => {
      const wake = () => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", wake);
        resolve();
      };
      const timer = setTimeout(wake, Math.min(left, 2 ** 31 - 1));
      signal?.addEventListener("abort", wake);
    });
  }
  signal?.throwIfAborted();
}
