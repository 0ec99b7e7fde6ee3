import { Clock } from "./clock.js";
import type { Reply } from "./decision.js";
import { InvalidError, UnavailableError } from "./errors.js";
import {
  ConnectTimeout, type Endpoint, type HttpResponse, isMismatch, lacksDescriptors, LOOKUP_PENDING, type Network,
  type SystemError,
} from "./network.js";
import { type Body, classify, type Failure, isResult, isSignOfLife, parse, rateLimitHeaders } from "./outcome.js";
import { performance } from "./timers.js";
import { checkOptions } from "./validate.js";

export interface Config {
  /** The nodes, as "host:port" or URLs. The default scheme is http. */
  addresses: readonly string[];
  token?: string;
  /**
   * The deadline of a call and its retries, 1000 by default. Refund and charge get 10 times it. Time during which
   * the event loop is blocked does not count.
   */
  timeoutMs?: number;
}

export interface Call {
  path: string;
  /** JSON. Without it, the call is a GET. It is read anew for each attempt. */
  body?: string;
  /** The call is a refund or a charge, so it gets enough time to outlast a failover. */
  corrects?: boolean;
  /** Sending the call twice does no harm. Any other call counts each time that a node receives it. */
  repeatable?: boolean;
  /** Shortens the call's timeout. */
  withinMs?: number;
  /**
   * The node may hold the request for `ms`, so the timeout bounds only when an attempt may begin. It needs no slot,
   * because Permits bounds its waits. Closing the connection when the signal aborts would lose a permit that is already
   * on its way, so the transport hangs up, and reads for one more timeout.
   */
  wait?: { ms: number; signal: AbortSignal };
  /** Is told whether a response offers batches for such calls. */
  offers?(batches: boolean): void;
  /** Nobody waits for the call, so it does not keep the process alive. */
  background?: boolean;
  /** Is set for a batch, which needs no slot because the batcher bounds its own requests. */
  batch?: {
    /** On the transport's clock. */
    deadline: number;
    /** Receives a result, and returns a failure if some takes need another attempt. */
    read(body: Body): Failure | undefined;
  };
}

interface Address {
  url: string;
  endpoint: Endpoint;
  failedAt: number;
}

type Attempt = Failure | { outcome: "done"; reply: Reply };

const AVOID_MS = 10_000;
// The least time between two moves away from nodes without a lease. In a total outage no node has one, and a client
// that kept moving would collect the share of each.
const LEAVE_INTERVAL_MS = 60_000;
// For how many timeouts after its last failure an outage is assumed to go on.
const OUTAGE_TIMEOUTS = 10;
const MAX_ROUNDS = 4;
// Each call outside a batch needs a connection of its own. Opening thousands takes so long that all of them time out.
export const SLOTS = 64;
const MAX_QUEUED = 10_000;
const HEADER_VALUE = /^[\x20-\x7e]+$/;

/** Transport chooses nodes, retries calls where that is safe, and tells an outage from other failures. */
export class Transport {
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly sharesIO: boolean;
  readonly #addresses: Address[];
  readonly #headers: Record<string, string> = { "Content-Type": "application/json" };
  /** The calls that wait for a slot, in the order of their arrival. */
  readonly #queued = new Set<() => void>();
  #slotsInUse = 0;
  #current: number;
  /** When a node last gave a sign of life, or this process was too busy to ask one. In real time. */
  #silentSince = -Infinity;
  /** Is set from a failure after a whole timeout of silence, until the silence ends. In real time. */
  #outage?: { failedAt: number; error: UnavailableError };
  #nextProbeAt = -Infinity;
  /** When the client last left a node without a lease. In real time. */
  #leftAt = -Infinity;

  constructor(config: Config, network: Network) {
    checkOptions("Client", config, ["addresses", "token", "timeoutMs"]);
    const { addresses, token, timeoutMs = 1000 } = config;
    if (!Array.isArray(addresses) || addresses.length === 0) {
      throw new TypeError('addresses must be an array of at least one node, such as ["127.0.0.1:8080"]');
    }
    if (!Number.isFinite(timeoutMs) || timeoutMs <= 0) throw new RangeError("timeoutMs must be a positive number");
    if (token) {
      if (!HEADER_VALUE.test(token.trim())) throw new TypeError("token must consist of printable ASCII characters");
      this.#headers["Authorization"] = `Bearer ${token.trim()}`;
    }
    this.clock = new Clock(timeoutMs);
    this.timeoutMs = timeoutMs;
    this.sharesIO = network.sharesIO;
    this.#addresses = addresses.map(baseURL).map((url) => ({
      url,
      endpoint: network.endpoint(url, timeoutMs),
      failedAt: -Infinity,
    }));
    this.#current = Math.floor(Math.random() * addresses.length);
  }

  /** Returns the milliseconds that a call may take. */
  timeoutOf({ corrects }: Pick<Call, "corrects">): number {
    return this.timeoutMs * (corrects ? 10 : 1);
  }

  /** Tries the nodes in rounds, until one gives a result. It fails with InvalidError or UnavailableError. */
  async send(call: Call): Promise<Reply> {
    const { clock, timeoutMs } = this;
    const deadline = call.batch?.deadline ?? clock.now() + Math.min(this.timeoutOf(call), call.withinMs ?? Infinity);
    const { repeatable, wait } = call;
    const failures: Failure[] = [];

    for (let round = 1; ; round++) {
      for (const address of this.#order()) {
        const now = clock.now();
        if (now >= deadline) throw this.#giveUp(call, failures);
        // A call that may be repeated keeps time for a second node. Any other would only be left uncertain by that.
        let end = repeatable ? Math.min(now + timeoutMs / 2, deadline) : deadline;
        if (wait) end = now + wait.ms + timeoutMs;
        wait?.signal.throwIfAborted();
        const needsSlot = this.sharesIO && !call.batch && !wait;
        const attempt = await (needsSlot ? this.#attemptInSlot(address, call, end) : this.#attempt(address, call, end));
        if (attempt.outcome === "done") return attempt.reply;
        wait?.signal.throwIfAborted(); // the failure is not the node's fault
        failures.push(attempt);
        if (!attempt.healthy) this.#avoid(address);
        if (attempt.outcome === "unknown" && !repeatable) throw this.#giveUp(call, failures);
        if (attempt.outcome === "rejected") break;
      }
      // A failover may take more rounds than usual, but there is none to wait for if no node can be reached.
      const awaitsFailover = call.corrects && failures.some((failure) => failure.outcome === "rejected");
      const wasLast = (round >= MAX_ROUNDS && !awaitsFailover) || failures.some((failure) => failure.lastRound);
      const pauseMs = (failures.at(-1)?.retryAfterMs ?? 0) + Math.random() * Math.min(10 * 2 ** round, 1000);
      if (wasLast || clock.now() + pauseMs >= deadline) throw this.#giveUp(call, failures);
      await clock.sleep(pauseMs, call.background);
    }
  }

  /** Returns the error for a failure. It is an outage only if the nodes have been silent for a whole timeout. */
  unavailable({ outcome, message, cause, mustDeny = false }: Failure): UnavailableError {
    const error = new UnavailableError(message, cause === undefined ? undefined : { cause });
    error.uncertain = outcome === "unknown";
    error.mustDeny = mustDeny || performance.now() - this.#silentSince < this.timeoutMs;
    if (!error.mustDeny) this.#outage = { failedAt: performance.now(), error: this.#outage?.error ?? error };
    return error;
  }

  /**
   * Returns an error if the nodes have recently been found silent, so that the middleware need not wait for them. An
   * old failure says nothing about them: there were no requests since, or an edge runtime has dropped the probes.
   */
  outageError(): UnavailableError | undefined {
    const outage = this.#outage;
    if (!outage || performance.now() - outage.failedAt >= OUTAGE_TIMEOUTS * this.timeoutMs) return undefined;
    const error = new UnavailableError(outage.error.message, { cause: outage.error.cause });
    error.mustDeny = false;
    return error;
  }

  /**
   * Starts at most one probe per half timeout. Nothing waits for its end, which never comes if it is dropped. It stays
   * in the async context of its request, because OpenTelemetry would otherwise begin a trace for each attempt.
   */
  probeIfDue(probe: () => Promise<void>): void {
    const now = performance.now();
    if (now < this.#nextProbeAt) return;
    this.#nextProbeAt = now + this.timeoutMs / 2;
    probe().catch(() => {}); // a failure has already renewed the outage
  }

  #endSilence(): void {
    this.#silentSince = performance.now();
    this.#outage = undefined;
  }

  #giveUp(call: Call, failures: Failure[]): UnavailableError {
    const uncertain = !call.repeatable && failures.some((failure) => failure.outcome === "unknown");
    const error = this.unavailable({
      message: "no time was left for the call",
      ...failures.at(-1),
      outcome: uncertain ? "unknown" : "unsent",
      // A wait is silent by design, so its failure is no evidence of an outage.
      mustDeny: call.wait !== undefined || failures.some((failure) => failure.mustDeny),
    });
    // Only an attempt shows the cause of an outage. A timeout in the queue must not replace it.
    if (this.#outage && failures.length > 0) this.#outage.error = error;
    return error;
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

  /** Makes an attempt when a slot is free. */
  async #attemptInSlot(address: Address, call: Call, end: number): Promise<Attempt> {
    const busy: Failure = { outcome: "rejected", message: "too many calls are in progress", healthy: true };
    if (this.#queued.size >= MAX_QUEUED) return { ...busy, mustDeny: true };
    // An attempt that starts later would probably time out, and leave the call uncertain.
    const latestStart = (this.clock.now() + end) / 2;
    if (this.#slotsInUse < SLOTS) this.#slotsInUse++;
    else if (!(await this.#inheritSlot(latestStart))) return busy;
    try {
      return await this.#attempt(address, call, end);
    } finally {
      const [next] = this.#queued;
      if (next) next();
      else this.#slotsInUse--;
    }
  }

  /**
   * Waits for the slot of another call, and reports whether it came by the given time. The wait needs its own alarm,
   * because refunds and charges may hold all slots for ten times as long as this call may take.
   */
  #inheritSlot(by: number): Promise<boolean> {
    return new Promise((resolve) => {
      const leave = (hasSlot: boolean) => {
        this.#queued.delete(inherit);
        cancelAlarm();
        resolve(hasSlot);
      };
      const inherit = () => leave(true);
      const cancelAlarm = this.clock.alarm(by, () => leave(false));
      this.#queued.add(inherit);
    });
  }

  async #attempt(address: Address, call: Call, end: number): Promise<Attempt> {
    const exchange = address.endpoint.request(call.path, this.#headers, call.body);
    if (call.background) exchange.unref();
    // A host that is down does not refuse connections. Give up on it halfway, so that another node has time to answer.
    const start = this.clock.now();
    const connectBy = this.#addresses.length > 1 ? start + Math.min(end - start, this.timeoutMs) / 2 : end;
    const alarm = (time: number, ring: () => void) => this.clock.alarm(time, ring, call.background);
    let cancelAlarm = alarm(connectBy, () => {
      if (!exchange.maybeSent) return exchange.abort(new ConnectTimeout("timed out while connecting"));
      cancelAlarm = alarm(end, () => exchange.abort(new Error("timed out")));
    });
    const hangUp = () => {
      if (!exchange.maybeSent) return exchange.abort(new Error("the caller has given up"));
      exchange.hangUp?.();
      cancelAlarm();
      cancelAlarm = alarm(this.clock.now() + this.timeoutMs, () => exchange.abort(new Error("timed out")));
    };
    call.wait?.signal.addEventListener("abort", hangUp);
    const sentAt = performance.now();
    let response: HttpResponse;
    try {
      response = await exchange.response;
    } catch (cause) {
      const { message, code } = cause as Error & SystemError;
      // A visitor can use up the file descriptors or the threads, or block the loop until the node closes a connection
      // that has brought no request. None of that says anything about the nodes.
      const blockedMs = performance.now() - sentAt - (this.clock.now() - start); // the clock stands still in a block
      const wasBlocked = blockedMs > this.timeoutMs && this.clock.now() < end;
      const overloaded = wasBlocked || code === LOOKUP_PENDING || lacksDescriptors(cause as SystemError);
      // A wrong setting does not heal, so a guessed limit would replace a strict one for good.
      const mustDeny = overloaded || isMismatch(cause as SystemError);
      if (mustDeny) this.#endSilence();
      const outcome = exchange.maybeSent ? "unknown" : "unsent";
      return { outcome, message: `no response from ${address.url}: ${message || code}`, cause, mustDeny };
    } finally {
      cancelAlarm();
      call.wait?.signal.removeEventListener("abort", hangUp);
    }
    return this.#read(address, call, response);
  }

  #read(address: Address, call: Call, response: HttpResponse): Attempt {
    const { status, headers } = response;
    const body = parse(response.text);
    if (isSignOfLife(status, body)) this.#endSilence();
    const cutOff = headers["jatah-no-lease"] === "true" && performance.now() - this.#leftAt >= LEAVE_INTERVAL_MS;
    if (cutOff) this.#leftAt = performance.now();
    const leave = cutOff || headers["jatah-stopping"] === "true";
    if (leave) {
      // A stopping node will soon close its idle connections, and a request that crosses that close is lost. Behind a
      // load balancer, a new connection is also the only way to another node.
      address.endpoint.closeIdleConnections();
      this.#avoid(address);
    }
    if (!isResult(status, body)) {
      const failure = classify({ ...body, status }, headers["retry-after"], call.corrects);
      failure.message = `${address.url} responded with ${failure.message}`;
      if (failure instanceof InvalidError) throw failure;
      if (!isSignOfLife(status, body)) failure.cause = { status }; // no node works there, as after a failed connection
      return failure;
    }
    if (!leave) address.failedAt = -Infinity;
    call.offers?.(headers["jatah-batched"] === "true");
    if (call.batch) return call.batch.read(body) ?? { outcome: "done", reply: body };
    return { outcome: "done", reply: { ...body, headers: rateLimitHeaders(response) } };
  }
}

function baseURL(address: string): string {
  const text = String(address).includes("://") ? address : `http://${address}`;
  const url = typeof address === "string" && URL.canParse(text) ? new URL(text) : undefined;
  if (!url || !/^https?:$/.test(url.protocol) || url.username || url.password) {
    throw new TypeError("an address must be host:port, or an http or https URL without credentials");
  }
  return url.origin + url.pathname.replace(/\/+$/, "");
}
