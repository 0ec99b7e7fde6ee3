/// <reference lib="esnext.disposable" preserve="true" />
import { Batcher } from "./batcher.js";
import { type Decision, type Decisions, type Reply, type State, toResult } from "./decision.js";
import { InvalidError } from "./errors.js";
import type { Network } from "./network.js";
import { type Call, type Config, Transport } from "./transport.js";
import { checkInteger, checkOptions, type Key, takeBody, type Usage } from "./validate.js";
import { Waiters } from "./waiters.js";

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
  /** Ends the wait with the signal's reason. Tokens that were already booked go to the next waiter. */
  signal?: AbortSignal;
}

export interface ReserveOptions extends TakeOptions {
  /** When an unsettled reservation returns its tokens, 5 minutes by default. */
  ttlMs?: number;
}

/** An estimated cost that is held if allowed is true. Disposing of it cancels it, unless it was committed. */
export interface Reservation extends Decision, AsyncDisposable {
  /** Settles the reservation at the actual cost. It is safe to repeat after an error. */
  commit(cost: number): Promise<Decision>;
  cancel(): Promise<Decision>;
}

const USAGE = ["cost", "plan", "quota"];
const TAKE_OPTIONS = [...USAGE, "idempotencyKey"];

/**
 * The calls of a Client, in any runtime. They fail with InvalidError or UnavailableError, and with TypeError for an
 * unknown option. A client needs no closing, because its idle connections do not keep the process alive.
 */
export class BaseClient {
  readonly #transport: Transport;
  readonly #batcher: Batcher;
  readonly #waiters: Waiters;

  protected constructor(config: Config, network: Network) {
    this.#transport = new Transport(config, network);
    this.#batcher = new Batcher(this.#transport);
    this.#waiters = new Waiters(this.#transport);
  }

  /**
   * Decides one request. Without an idempotency key, it travels with concurrent takes in one batch, and is retried
   * only if it certainly was not applied.
   */
  async take(limit: string, key: Key, options: TakeOptions = {}): Promise<Decision> {
    checkOptions("take", options, TAKE_OPTIONS);
    const body = JSON.stringify(takeBody(limit, key, options));
    const { idempotencyKey } = options;
    if (idempotencyKey !== undefined) return this.#send({ path: "/v1/take", body, idempotencyKey });
    return toResult(await this.#batcher.take(body));
  }

  /**
   * @internal Decides a valid take for the middleware, which needs no conversion of the reply. In an outage it fails at
   * once. The take may then go on in the background as a probe, whose reply goes to onProbeReply.
   */
  takeJSON(json: string, onProbeReply: (reply: Reply) => void): Promise<Reply> {
    const outage = this.#transport.outageError();
    if (!outage) return this.#batcher.take(json);
    this.#transport.probeIfDue(() => this.#batcher.takeInBackground(json).then(onProbeReply));
    return Promise.reject(outage);
  }

  /** Charges every key or none. */
  async takeAll(takes: readonly Take[], options: Pick<TakeOptions, "idempotencyKey"> = {}): Promise<Decisions> {
    checkOptions("takeAll", options, ["idempotencyKey"]);
    for (const take of takes) checkOptions("a take of takeAll", take, ["limit", "key", ...USAGE]);
    const body = JSON.stringify({ takes: takes.map((take) => takeBody(take.limit, take.key, take)) });
    return this.#send({ path: "/v1/take-all", body, idempotencyKey: options.idempotencyKey });
  }

  /**
   * Waits until the request is allowed. The callers of one key take turns in the order of their calls. When its turn
   * comes, a call fails early: with DeadlineError if the tokens would be too late, and InvalidError if they never come.
   */
  async wait(limit: string, key: Key, options: WaitOptions = {}): Promise<Decision> {
    checkOptions("wait", options, [...USAGE, "timeoutMs", "signal"]);
    const { timeoutMs = Infinity, signal } = options;
    if (typeof timeoutMs !== "number" || Number.isNaN(timeoutMs)) throw new InvalidError("timeoutMs must be a number");
    return this.#waiters.wait(takeBody(limit, key, options), timeoutMs, signal);
  }

  /** Returns tokens, up to the burst. */
  refund(limit: string, key: Key, options: TakeOptions = {}): Promise<Decision> {
    return this.#adjust("refund", limit, key, options);
  }

  /** Charges a cost afterwards, even if that leaves the key in debt. */
  charge(limit: string, key: Key, options: TakeOptions = {}): Promise<Decision> {
    return this.#adjust("charge", limit, key, options);
  }

  async #adjust(name: "refund" | "charge", limit: string, key: Key, options: TakeOptions): Promise<Decision> {
    checkOptions(name, options, TAKE_OPTIONS);
    const { idempotencyKey = crypto.randomUUID() } = options;
    const body = JSON.stringify(takeBody(limit, key, options));
    return this.#send({ path: `/v1/${name}`, body, idempotencyKey, settles: true });
  }

  /** Reads a key without charging it. */
  async peek(limit: string, key: Key, options: Pick<Usage, "plan" | "quota"> = {}): Promise<State> {
    checkOptions("peek", options, ["plan", "quota"]);
    const query = new URLSearchParams();
    for (const [name, values] of Object.entries(takeBody(limit, key, options))) {
      for (const value of [values].flat()) query.append(name, String(value));
    }
    return this.#send({ path: `/v1/peek?${query}`, safe: true });
  }

  /** Holds an estimated cost. Declare the result with `await using`, and check allowed before doing the work. */
  async reserve(limit: string, key: Key, options: ReserveOptions = {}): Promise<Reservation> {
    checkOptions("reserve", options, [...TAKE_OPTIONS, "ttlMs"]);
    const { ttlMs, idempotencyKey = crypto.randomUUID() } = options;
    if (ttlMs !== undefined) checkInteger("ttlMs", ttlMs, 1);
    const { reservation, ...decision } = await this.#send<Decision & { reservation?: string }>({
      path: "/v1/reserve",
      body: JSON.stringify({ ...takeBody(limit, key, options), ttl_ms: ttlMs }),
      idempotencyKey,
    });
    let open = decision.allowed;
    const settle = async (name: "commit" | "cancel", cost?: number) => {
      if (!decision.allowed) throw new InvalidError("the reservation was denied");
      open = false; // even if a commit fails: the work was done, so the estimate must not be returned
      if (name === "commit") checkInteger("cost", cost ?? NaN, 0);
      const body = JSON.stringify({ reservation, cost });
      return this.#send<Decision>({ path: `/v1/${name}`, body, safe: true, settles: true });
    };
    return {
      ...decision,
      commit: (cost) => settle("commit", cost),
      cancel: () => settle("cancel"),
      async [Symbol.asyncDispose]() {
        // An error would hide the one that ended the scope, and the reservation expires anyway.
        if (open) await settle("cancel").catch(() => {});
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
    const reservation = await this.reserve(limit, key, options);
    try {
      return await work(reservation);
    } finally {
      await reservation[Symbol.asyncDispose]();
    }
  }

  async #send<T>(call: Call): Promise<T> {
    return toResult(await this.#transport.send(call));
  }
}
