import { sleep } from "./clock.js";
import { type Decision, toResult } from "./decision.js";
import { DeadlineError, InvalidError, UnavailableError } from "./errors.js";
import { ConnectTimeout } from "./network.js";
import { performance } from "./timers.js";
import type { Transport } from "./transport.js";
import type { TakeBody } from "./validate.js";

const MAX_WAIT_MS = 60_000; // the longest delay that a node books
const RETRY_PAUSE_MS = 1000;
const LAST_TRY_MS = 100; // before the deadline; after that, a failure is final
export const BLOCKED_PAUSE_MS = 5000; // a block may be lifted long before it expires
const MAX_WAITERS = 100_000;

interface Waiter {
  take: TakeBody;
  cost: number;
  /** On the clock of performance.now. */
  deadline: number;
  /** Aborts when the waiter has left its queue, for any reason. */
  left: AbortSignal;
  pass(decision: Decision): void;
  fail(error: unknown): void;
}

/**
 * Waiters keeps a FIFO queue for each key, of which only the head books tokens at a node.
 *
 * A node cannot take a booking back. If every caller booked, those who give up would push the turns of later callers
 * further and further out, until nobody passes. Here a key has one booking at a time, and the next waiter inherits it.
 */
export class Waiters {
  readonly #transport: Transport;
  /** A Set keeps the order of insertion, and lets a waiter leave from the middle. */
  readonly #queues = new Map<string, Set<Waiter>>();
  #count = 0;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  wait(take: TakeBody, timeoutMs: number, signal?: AbortSignal): Promise<Decision> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      if (timeoutMs <= 0) throw tooLate(take);
      const id = JSON.stringify({ ...take, cost: undefined });
      const existing = this.#queues.get(id);
      // A queue outlives its waiters until its booking is due, so the queues need a bound of their own.
      if (this.#count >= MAX_WAITERS || (!existing && this.#queues.size >= MAX_WAITERS)) {
        throw new UnavailableError(`${MAX_WAITERS} calls are already waiting`);
      }
      const queue = existing ?? new Set();
      const left = new AbortController();
      const leave = (settle: () => void) => {
        if (!queue.delete(waiter)) return;
        this.#count--;
        signal?.removeEventListener("abort", cancel);
        left.abort(null); // the default reason is an exception, whose stack trace is expensive
        settle();
      };
      const cancel = () => waiter.fail(signal?.reason);
      const waiter: Waiter = {
        take,
        cost: take.cost ?? 1,
        deadline: performance.now() + timeoutMs,
        left: left.signal,
        pass: (decision) => leave(() => resolve(decision)),
        fail: (error) => leave(() => reject(error)),
      };
      signal?.addEventListener("abort", cancel);
      queue.add(waiter);
      this.#count++;
      // This sleep also keeps the process alive for as long as somebody waits.
      void sleep(timeoutMs, { signal: waiter.left }).then(() => waiter.left.aborted || waiter.fail(tooLate(take)));
      if (!existing) void this.#serve(id, queue);
    });
  }

  async #serve(id: string, queue: Set<Waiter>): Promise<void> {
    if (this.#transport.sharesIO) this.#queues.set(id, queue);
    for (let [head] = queue; head; [head] = queue) {
      try {
        await this.#book(head, queue);
      } catch (error) {
        head.fail(error);
        // In an outage, the others would only find out one by one, each after a timeout.
        if (error instanceof UnavailableError && !isTemporary(error)) {
          const unsent = this.#transport.unavailable({ outcome: "unsent", message: error.message, cause: error });
          for (const waiter of queue) waiter.fail(unsent);
        }
      }
    }
    this.#queues.delete(id);
  }

  /** Asks once for the head's tokens. It returns when they are due, or when it is time to ask again. */
  async #book(head: Waiter, queue: Set<Waiter>): Promise<void> {
    const leftMs = Math.max(head.deadline - performance.now(), 0);
    const body = JSON.stringify({ ...head.take, max_wait_ms: Math.floor(Math.min(0.9 * leftMs, MAX_WAIT_MS)) });
    let decision: Decision;
    try {
      decision = toResult(await this.#transport.send({ path: "/v1/take", body }));
    } catch (error) {
      const restMs = head.deadline - performance.now();
      if (!(error instanceof UnavailableError && isTemporary(error)) || restMs < LAST_TRY_MS) throw error;
      return sleep(Math.min(RETRY_PAUSE_MS, restMs / 2), { signal: head.left });
    }
    if (decision.allowed) {
      await sleep(decision.delayMs ?? 0, { background: true });
      decision.delayMs = 0;
      for (const waiter of queue) {
        if (waiter.cost <= head.cost) return waiter.pass(decision); // the head, unless it has given up
      }
      return;
    }
    const final = decision.source === "local" || decision.source === "owner"; // a fallback ends with the outage
    if (decision.retryAfterMs === null && final) throw new InvalidError(`waiting will not help: ${decision.reason}`);
    const pauseMs = Math.max(decision.retryAfterMs ?? RETRY_PAUSE_MS, 1);
    if (performance.now() + pauseMs >= head.deadline) throw tooLate(head.take);
    await sleep(decision.blocked ? Math.min(pauseMs, BLOCKED_PAUSE_MS) : pauseMs, { signal: head.left });
  }
}

/** Another node may answer, or the key soon has a new owner. A booking without a response only costs its tokens. */
function isTemporary(error: UnavailableError): boolean {
  return error.uncertain || error.cause instanceof ConnectTimeout || error.mustDeny;
}

function tooLate({ limit }: TakeBody): DeadlineError {
  return new DeadlineError(`the limit ${limit} will not allow the request before the timeout`);
}
