/// <reference lib="esnext.disposable" preserve="true" />
import { sleep } from "./clock.js";
import { type Decision, toResult } from "./decision.js";
import { DeadlineError, DeniedError, InvalidError, PROBLEM, UnavailableError } from "./errors.js";
import { monotonic } from "./timers.js";
import type { Transport } from "./transport.js";
import type { TakeBody } from "./validate.js";
import { BLOCKED_PAUSE_MS } from "./waiters.js";

/** One slot of a concurrency limit. It renews itself until it is released, which `await using` does. */
export interface Permit extends AsyncDisposable {
  readonly decision: Decision;
  /** Aborts before the slot can go to another holder. Stop the work then. A release does not abort it. */
  readonly signal: AbortSignal;
  /** Never fails. If no node answers, it goes on in the background until the permit expires. */
  release(): Promise<void>;
}

type AcquireBody = TakeBody & { max?: number };

/** A permit as a node has issued it. Its times are by monotonic(). */
interface Grant {
  id: string;
  decision: Decision;
  expires: number;
  /** How long before the expiry the holder is told to stop. */
  marginMs: number;
}

const MAX_WAIT_MS = 10_000; // of one request, and so the time that a frozen node can cost
const MAX_WAITS = 256; // requests that wait at a node, each on a connection of its own
const RETRY_MS = 1000;
const LOG_INTERVAL_MS = 10_000;

/** Permits makes the calls about the permits of one client. */
export class Permits {
  readonly #transport: Transport;
  /** The callers that wait for room among the MAX_WAITS, oldest first. */
  readonly #queued = new Set<() => void>();
  #waits = 0;
  #loggedAt = -Infinity;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** When it fails, no permit is left behind, unless its response was lost. */
  async acquire(body: AcquireBody, waits: boolean, timeoutMs: number, signal?: AbortSignal): Promise<Permit> {
    signal?.throwIfAborted();
    const [asked, stop] = [monotonic(), new AbortController()];
    const cancel = () => stop.abort(signal?.reason);
    signal?.addEventListener("abort", cancel);
    // This sleep also keeps the process alive for as long as the caller waits.
    void sleep(timeoutMs, { signal: stop.signal }).then(() => {
      if (!stop.signal.aborted) stop.abort(new DeadlineError(`the limit ${body.limit} has granted no permit in time`));
    });
    try {
      const granted = waits ? this.wait(body, asked, asked + timeoutMs, stop.signal) : this.#ask(body, stop.signal);
      return new Holder(this, body, asked, await granted);
    } finally {
      signal?.removeEventListener("abort", cancel);
      stop.abort(null);
    }
  }

  /** Asks until it has a permit, or the signal aborts. Each request states the caller's age, which keeps its place. */
  async wait(body: AcquireBody, asked: number, end: number, signal: AbortSignal, background = false): Promise<Grant> {
    for (let failures = 0, first = true; ; first = false) {
      // A crowd that waits for other keys must not delay a caller whose key has a free permit.
      const waits = !first || this.#waits < MAX_WAITS;
      if (waits) await this.#enter(signal);
      const sent = monotonic();
      // A caller is in no queue between two requests. The jitter keeps that moment from meeting the end of each job.
      // Half of the time is kept for another node, in case this one freezes.
      const ms = Math.ceil(Math.min((MAX_WAIT_MS * (1 + Math.random())) / 2, Math.max((end - sent) / 2, RETRY_MS)));
      const waiting = { ...body, max_wait_ms: ms, waited_ms: Math.floor(sent - asked) };
      let pauseMs = 0;
      try {
        return await this.#ask(waits ? waiting : body, signal, background);
      } catch (error) {
        signal.throwIfAborted();
        if (error instanceof DeniedError) {
          const { blocked, retryAfterMs, reason } = error.decision;
          const isFinal = blocked && retryAfterMs === null && !background;
          if (isFinal) throw new InvalidError(`waiting will not help: ${reason}`);
          failures = 0;
          const isEarly = waits && monotonic() - sent < ms; // the key is blocked, or the node stops
          if (isEarly) pauseMs = Math.min(retryAfterMs || RETRY_MS, BLOCKED_PAUSE_MS);
        } else if (error instanceof UnavailableError || background) {
          this.#report("acquire", error);
          pauseMs = ((1 + Math.random()) / 2) * Math.min(25 * 2 ** ++failures, RETRY_MS);
        } else {
          throw error;
        }
      } finally {
        if (waits) this.#leave();
      }
      await sleep(pauseMs, { signal, background });
    }
  }

  #enter(signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const giveUp = () => this.#queued.delete(enter) && reject(signal.reason);
      const enter = () => {
        this.#queued.delete(enter);
        this.#waits++;
        signal.removeEventListener("abort", giveUp);
        resolve();
      };
      if (this.#waits < MAX_WAITS || !this.#transport.sharesIO) return enter();
      this.#queued.add(enter);
      signal.addEventListener("abort", giveUp);
    });
  }

  #leave(): void {
    this.#waits--;
    const [next] = this.#queued;
    next?.();
  }

  /** Makes one call. The lifetime counts from the request, so it is never too long, however late the response comes. */
  async #ask(body: AcquireBody & { max_wait_ms?: number }, signal: AbortSignal, background = false): Promise<Grant> {
    const sent = monotonic();
    const wait = body.max_wait_ms ? { ms: body.max_wait_ms, signal } : undefined;
    const reply = await this.#transport.send({ path: "/v1/acquire", body: JSON.stringify(body), wait, background });
    const { permit: id = "", waited_ms: waitedMs = 0, expires_in_ms: lifetimeMs = 0, ...rest } = reply;
    const decision = toResult<Decision>(rest);
    if (!decision.allowed) throw signal.aborted ? signal.reason : new DeniedError(decision);
    const grant = { id, decision, expires: sent + waitedMs + lifetimeMs, marginMs: Math.min(lifetimeMs / 10, 1000) };
    if (sureFor(grant) > 0 && !signal.aborted) return grant;
    await this.release(body, grant);
    signal.throwIfAborted();
    throw new UnavailableError("the permit has expired on its way from the node");
  }

  /** Tries once to extend a grant, and returns false if the nodes no longer know it. */
  async renew(body: AcquireBody, grant: Grant): Promise<boolean> {
    const sent = monotonic();
    const leftMs = grant.expires - sent;
    // A silent node must leave time to ask another one, however short the permit is.
    const how = { withinMs: leftMs > 100 ? leftMs / 2 : RETRY_MS, background: true };
    try {
      const reply = await this.#transport.send({ path: "/v1/acquire", body: naming(body, grant), ...how });
      // No node shortens a permit, but one that cannot reach the key's owner knows of fewer renewals.
      grant.expires = Math.max(grant.expires, sent + (reply.expires_in_ms ?? 0));
    } catch (error) {
      this.#report("renew", error);
      return !isUnknownPermit(error);
    }
    return true;
  }

  /** A failure must not replace the result of the work. The release is repeated until the permit expires. */
  async release(body: AcquireBody, grant: Grant, background = false): Promise<void> {
    try {
      await this.#transport.send({ path: "/v1/release", body: naming(body, grant), repeatable: true, background });
    } catch (error) {
      if (!isUnknownPermit(error)) this.#report("release", error);
      if (error instanceof UnavailableError && monotonic() < grant.expires) {
        void sleep(RETRY_MS, { background: true }).then(() => this.release(body, grant, true));
      }
    }
  }

  /** Logs an error that no caller sees. */
  #report(what: string, error: unknown): void {
    if (monotonic() - this.#loggedAt < LOG_INTERVAL_MS) return;
    this.#loggedAt = monotonic();
    console.error(`jatah: cannot ${what} a permit: ${error}`);
  }
}

/** Holder renews a permit, and replaces it if a node has lost it. None of that keeps the process alive. */
class Holder implements Permit {
  readonly decision: Decision;
  readonly #lost = new AbortController();
  readonly #ended = new AbortController();
  readonly #kept: Promise<void>;
  #grant: Grant;

  constructor(permits: Permits, body: AcquireBody, asked: number, grant: Grant) {
    this.decision = grant.decision;
    this.#grant = grant;
    this.#kept = this.#keep(permits, body, asked);
    void this.#watch();
  }

  /** It reads the clock, because a timer could run later than the work when a blocked event loop resumes. */
  get signal(): AbortSignal {
    if (!this.#ended.signal.aborted && sureFor(this.#grant) <= 0) this.#lose();
    return this.#lost.signal;
  }

  async release(): Promise<void> {
    void this.signal; // a loss that nobody has seen yet remains visible afterwards
    this.#ended.abort(null);
    // The call in flight is in the background, so the process could exit before the release.
    const done = new AbortController();
    void sleep(Infinity, { signal: done.signal });
    await this.#kept.finally(() => done.abort(null));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  #lose(): void {
    this.#lost.abort(new UnavailableError("the permit is lost, so another holder may have its slot"));
  }

  async #watch(): Promise<void> {
    const { signal } = this.#ended;
    while (!signal.aborted && !this.signal.aborted) {
      // A timer stops while the machine is suspended.
      await sleep(Math.min(sureFor(this.#grant), 1000), { signal, background: true });
    }
  }

  async #keep(permits: Permits, body: AcquireBody, asked: number): Promise<void> {
    const { signal } = this.#ended;
    for (let tried = monotonic(); ; ) {
      const leftMs = this.#grant.expires - tried;
      const due = tried + (leftMs > 0 ? Math.max(leftMs / 3, 10) : RETRY_MS); // a third leaves room for more tries
      await sleep(due - monotonic(), { signal, background: true });
      if (signal.aborted) return permits.release(body, this.#grant);
      tried = monotonic();
      if (await permits.renew(body, this.#grant)) continue;
      this.#lose();
      // The work may go on, and must count again. The age of the first request lets it pass first.
      const replacement = await permits.wait(body, asked, Infinity, signal, true).catch(() => undefined);
      if (!replacement) return; // only the release ends this wait
      this.#grant = replacement;
    }
  }
}

/** Returns the milliseconds until the holder must be told that its slot may go to another. */
function sureFor({ expires, marginMs }: Grant): number {
  return expires - marginMs - monotonic();
}

function naming({ limit, key }: AcquireBody, { id }: Grant): string {
  return JSON.stringify({ limit, key, permit: id });
}

function isUnknownPermit(error: unknown): boolean {
  return error instanceof InvalidError && error.problem.type === PROBLEM + "unknown-permit";
}
