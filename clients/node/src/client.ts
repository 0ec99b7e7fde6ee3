/// <reference lib="esnext.disposable" preserve="true" />
import { DeadlineError, InvalidError, UnavailableError } from "./errors.js";
import { type Config, sleep, Transport } from "./transport.js";

/** Whose usage is counted: a string, or parts such as ["tenant-7", "alice"]. At most 1024 bytes. */
export type Key = string | readonly string[];

export interface Usage {
  /** The number of tokens, 1 by default. */
  cost?: number;
  plan?: string;
}

export interface Take extends Usage {
  limit: string;
  key: Key;
}

export interface TakeOptions extends Usage {
  /** Lets a call be retried after a lost response. Refund, charge and reserve generate one. */
  idempotencyKey?: string;
}

export interface WaitOptions extends Usage {
  /** The longest wait. By default there is no bound. */
  timeoutMs?: number;
  /** Interrupts the sleep. Tokens that were already taken stay spent. */
  signal?: AbortSignal;
}

export interface ReserveOptions extends TakeOptions {
  /** When an unsettled reservation returns its tokens, 5 minutes by default. */
  ttlMs?: number;
}

export interface State {
  limit: string;
  remaining: number;
  /** The wait until the request would pass, or null if waiting will not help. */
  retryAfterMs: number | null;
  /** The time until the key is full or its window ends, or null if unknown or never. */
  resetAfterMs: number | null;
  plan?: string;
}

export interface Decision extends State {
  allowed: boolean;
  /** How long to wait before proceeding, under a limit with a queue. */
  delayMs?: number;
  source: "local" | "owner" | "share" | "deny" | "allow";
  /** Why waiting will not help. */
  reason?: string;
  blocked?: boolean;
  dryRun?: boolean;
  /** The node's response headers, such as RateLimit and Retry-After. */
  headers: Headers;
}

export interface Decisions {
  allowed: boolean;
  /** The limits known to have denied the request. */
  violated?: string[];
  results: Omit<Decision, "headers">[];
  headers: Headers;
}

/** An estimated cost that is held if allowed is true. Disposing of it cancels it, unless it was committed. */
export interface Reservation extends Decision, AsyncDisposable {
  /** Settles the reservation at the actual cost. It is safe to repeat after an error. */
  commit(cost: number): Promise<Decision>;
  cancel(): Promise<Decision>;
}

const MAX_KEY_BYTES = 1024;
const MAX_WAIT_MS = 60_000;
const BLOCKED_PAUSE_MS = 5000; // a block may be lifted long before it expires

/** A client of one cluster. Create one and share it. Calls fail with InvalidError or UnavailableError. */
export class Client {
  readonly #transport: Transport;

  constructor(config: Config) {
    this.#transport = new Transport(config);
  }

  /** Decides one request. Without an idempotency key, it is retried only if it certainly was not applied. */
  async take(limit: string, key: Key, options: TakeOptions = {}): Promise<Decision> {
    const body = takeBody(limit, key, options);
    return this.#transport.send({ path: "/v1/take", body, idempotencyKey: options.idempotencyKey });
  }

  /** Charges every key or none. */
  async takeAll(takes: readonly Take[], options: Pick<TakeOptions, "idempotencyKey"> = {}): Promise<Decisions> {
    const body = { takes: takes.map((take) => takeBody(take.limit, take.key, take)) };
    return this.#transport.send({ path: "/v1/take-all", body, idempotencyKey: options.idempotencyKey });
  }

  /** Waits until the request is allowed. It fails early: DeadlineError if that is too late, InvalidError if never. */
  async wait(limit: string, key: Key, options: WaitOptions = {}): Promise<Decision> {
    const { timeoutMs = Infinity, signal } = options;
    const deadline = performance.now() + timeoutMs;
    signal?.throwIfAborted();
    for (let leftMs = timeoutMs; leftMs >= 1; leftMs = deadline - performance.now()) {
      const body = { ...takeBody(limit, key, options), max_wait_ms: Math.floor(Math.min(0.9 * leftMs, MAX_WAIT_MS)) };
      let decision: Decision;
      try {
        decision = await this.#transport.send({ path: "/v1/take", body, deadline });
      } catch (error) {
        const temporary = error instanceof UnavailableError && error.mustDeny && !error.uncertain;
        if (!temporary || performance.now() + 1000 >= deadline) throw error;
        await sleep(1000, signal); // the key will soon have a new owner
        continue;
      }
      if (decision.allowed) {
        await sleep(decision.delayMs ?? 0, signal);
        return { ...decision, delayMs: 0 };
      }
      const final = ["local", "owner"].includes(decision.source); // a fallback's denial ends with the outage
      if (decision.retryAfterMs === null && final) throw new InvalidError(`waiting will not help: ${decision.reason}`);
      const pauseMs = Math.max(decision.retryAfterMs ?? 1000, 1);
      if (performance.now() + pauseMs >= deadline) break;
      await sleep(decision.blocked ? Math.min(pauseMs, BLOCKED_PAUSE_MS) : pauseMs, signal);
    }
    throw new DeadlineError(`the limit ${limit} will not allow the request within ${timeoutMs} ms`);
  }

  /** Returns tokens, up to the burst. */
  async refund(limit: string, key: Key, options: TakeOptions = {}): Promise<Decision> {
    return this.#adjust("/v1/refund", takeBody(limit, key, options), options.idempotencyKey);
  }

  /** Charges a cost afterwards, even if that leaves the key in debt. */
  async charge(limit: string, key: Key, options: TakeOptions = {}): Promise<Decision> {
    return this.#adjust("/v1/charge", takeBody(limit, key, options), options.idempotencyKey);
  }

  #adjust(path: string, body: object, idempotencyKey: string = crypto.randomUUID()): Promise<Decision> {
    return this.#transport.send({ path, body, idempotencyKey, settles: true });
  }

  /** Reads a key without charging it. */
  async peek(limit: string, key: Key, { plan }: Pick<Usage, "plan"> = {}): Promise<State> {
    checkKey(key);
    const query = new URLSearchParams({ limit });
    for (const part of [key].flat()) query.append("key", part);
    if (plan) query.set("plan", plan);
    return this.#transport.send({ path: `/v1/peek?${query}`, safe: true });
  }

  /** Holds an estimated cost. Declare the result with `await using`, and check allowed before doing the work. */
  async reserve(limit: string, key: Key, options: ReserveOptions = {}): Promise<Reservation> {
    const { reservation, ...decision } = await this.#transport.send<Decision & { reservation?: string }>({
      path: "/v1/reserve",
      body: { ...takeBody(limit, key, options), ttl_ms: options.ttlMs },
      idempotencyKey: options.idempotencyKey ?? crypto.randomUUID(),
    });
    let open = decision.allowed;
    const settle = async (path: string, cost?: number) => {
      if (!decision.allowed) throw new InvalidError("the reservation was denied");
      open = false; // even if a commit fails: the work was done, so the estimate must not be returned
      return this.#transport.send<Decision>({ path, body: { reservation, cost }, safe: true, settles: true });
    };
    return {
      ...decision,
      commit: (cost) => settle("/v1/commit", cost),
      cancel: () => settle("/v1/cancel"),
      async [Symbol.asyncDispose]() {
        // An error would hide the one that ended the scope, and the reservation expires anyway.
        if (open) await settle("/v1/cancel").catch(() => {});
      },
    };
  }

  /** Like reserve, for code without `await using`. The scope is the call of work, which must check allowed. */
  async withReservation<T>(
    limit: string,
    key: Key,
    options: ReserveOptions,
    work: (reservation: Reservation) => T | Promise<T>,
  ): Promise<T> {
    await using reservation = await this.reserve(limit, key, options);
    return await work(reservation);
  }
}

function takeBody(limit: string, key: Key, { cost, plan }: Usage): object {
  checkKey(key);
  return { limit, key, cost, plan: plan || undefined };
}

/** Rejects a bad key before it is sent. A node closes the connection on a huge one, which looks like an outage. */
function checkKey(key: Key): void {
  const invalid = (why: string) => new InvalidError(`the key ${why}`, { field: "key" });
  const parts = [key].flat();
  if (parts.some((part) => typeof part !== "string")) throw invalid("is not a string or an array of strings");
  if (parts.some((part) => /\p{Surrogate}/u.test(part))) throw invalid("is not valid Unicode");
  const { length } = new TextEncoder().encode(parts.join(" "));
  if (length === 0) throw invalid("is empty");
  if (length > MAX_KEY_BYTES) throw invalid(`is longer than ${MAX_KEY_BYTES} bytes`);
}
