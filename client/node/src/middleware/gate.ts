import type { BaseClient } from "../client.js";
import { sleep } from "../clock.js";
import type { Reply } from "../decision.js";
import { InvalidError, JatahError, PROBLEM, UnavailableError } from "../errors.js";
import { performance } from "../timers.js";
import { checkKey, checkOptions, type Key, type Quota, takeBody, type TakeBody, type Usage } from "../validate.js";
import { Buckets } from "./buckets.js";
import { checkCredentials } from "./credentials.js";
import { Denials } from "./denials.js";
import { LocalFallback, warning } from "./fallback.js";
import { shortened } from "./key.js";
import { Preflights } from "./preflights.js";
import { HIDDEN_CLIENTS, hidesClient } from "./proxies.js";
import {
  badKey, limited, limitedLocally, misconfigured, unavailable, untrustedProxy, type Verdict,
} from "./verdict.js";
import { isPreflight, pricedPath, type Visit } from "./visit.js";

type Optional<T> = T | null | undefined;

/** A value, or a function that computes it for each request. If the function throws, the request gets a 500. */
export type PerRequest<Req, T> = T | ((request: Req) => Optional<T> | PromiseLike<Optional<T>>);

/** Apply the limit in this process, as the nodes last described it, or respond with 503. */
export type Fallback = "local" | "deny";

export interface MiddlewareOptions<Req> {
  limit: string;
  /**
   * Whose usage is counted, by default the visitor's address. Keys are visible to monitoring, so return an account's ID
   * and not a credential. A missing or empty key gets a 400. Above 1024 bytes, a key of one part is hashed, and a key
   * of several parts gets a 400.
   */
  key?: PerRequest<Req, Key>;
  /** Allows a key that is the request's Authorization or X-Api-Key. Otherwise that gets a 500, unless `hashed`. */
  plainKey?: boolean;
  /** An unknown plan is reported, and gets the limit's default quota. */
  plan?: PerRequest<Req, string>;
  /** The number of tokens. Without it, the node prices the path by the limit's costs. */
  cost?: PerRequest<Req, number>;
  quota?: PerRequest<Req, Quota>;
  /** Exempts a request, such as a health check. It then needs no key and no node. */
  skip?: PerRequest<Req, boolean>;
  /**
   * What to do with a request that no node decides, by default "local". Each process then admits the whole limit, and
   * one that has not learned it yet admits 100 requests and 10 a second for each key. So use "deny" for logins.
   * A wrong token or an unknown limit gets 500 either way.
   */
  fallback?: Fallback;
  /** Is called for each request without a node's decision or with an unknown plan. The default logs every 10 s. */
  onError?: (error: unknown, request: Req) => void;
}

const OPTIONS = ["limit", "key", "plainKey", "plan", "cost", "quota", "skip", "fallback", "onError"];
// The bound on the free preflights of one visitor, as in the embedded middleware.
const PREFLIGHT_RULE = [{ burst: 100, per_second: 50 }];
const LOG_INTERVAL_MS = 10_000;
const KEY_PROBLEM = { field: "key" };

/** Gate decides requests for the middleware of any framework. */
export class Gate<Req> {
  readonly #client: BaseClient;
  readonly #options: MiddlewareOptions<Req>;
  readonly #address: (request: Req) => string;
  /** Is undefined under "deny". */
  readonly #fallback: LocalFallback | undefined;
  readonly #onError: (error: unknown, request: Req) => void;
  readonly #preflightBound = new Buckets();
  readonly #preflights = new Preflights();
  readonly #denials = new Denials();
  #reportedProxy = false;

  /** address returns the key of a request's address. Wrong options throw here. */
  constructor(name: string, client: BaseClient, options: MiddlewareOptions<Req>, address: (request: Req) => string) {
    // Not instanceof, because the client may come from the copy of this package in another bundle.
    if (typeof client?.takeJSON !== "function") throw new TypeError(`${name} needs a Client as its first argument`);
    checkOptions(name, options, OPTIONS);
    const { limit, key, plan, cost, quota, skip, fallback = "local", onError = throttledLog() } = options;
    if (typeof onError !== "function") throw new TypeError("onError must be a function");
    if (fallback !== "local" && fallback !== "deny") throw new TypeError('fallback must be "local" or "deny"');
    checkSkip(constant(skip));
    takeBody(limit, constant(key) ?? "any", { plan: constant(plan), cost: constant(cost), quota: constant(quota) });
    this.#client = client;
    this.#options = { ...options };
    this.#address = address;
    this.#fallback = fallback === "local" ? new LocalFallback() : undefined;
    this.#onError = onError;
  }

  /** Never fails. A hang-up does not cancel the take, or a visitor could select the fallback with it. */
  async decide(request: Req, visit: Visit): Promise<Verdict> {
    const { key, plainKey, plan, cost, quota, skip } = this.#options;
    let address: string | undefined; // if the request is counted by it
    let verdict: Verdict;
    try {
      if (skip !== undefined && checkSkip(await valueFor(request, skip))) return {};
      // This holds with any key, because a key function may read the address too.
      if (visit.lostAddress()) throw new InvalidError("the visitor hung up before its address was read", KEY_PROBLEM);
      if (isPreflight(visit)) {
        address = this.#address(request);
        verdict = await this.#preflight(address, request, visit);
      } else {
        // The key comes first, because plan, cost and quota may rely on a known visitor.
        if (key == null) address = this.#address(request);
        const id = address ?? checkKey(await shortened(await valueFor(request, key)));
        if (!address && !plainKey) checkCredentials(id, visit);
        const usage = {
          plan: (await valueFor(request, plan)) ?? undefined,
          cost: (await valueFor(request, cost)) ?? undefined,
          quota: (await valueFor(request, quota)) ?? undefined,
        };
        const takeOf = (withPlan: boolean) => this.#takeOf(id, withPlan ? usage : { ...usage, plan: undefined }, visit);
        verdict = await this.#decideTake(takeOf, request, visit);
      }
    } catch (error) {
      this.#report(error, request);
      return isBadKey(error) ? badKey() : misconfigured();
    }
    return address ? this.#checkProxy(verdict, address, request, visit) : verdict;
  }

  /** Reports the first request that is counted by the address of a proxy, and turns each such 429 into an error. */
  #checkProxy(verdict: Verdict, address: string, request: Req, visit: Visit): Verdict {
    const tooMany = verdict.denial?.status === 429 && !verdict.headers?.["Jatah-Blocked"];
    if ((this.#reportedProxy && !tooMany) || !hidesClient(address, visit)) return verdict;
    this.#reportedProxy = true;
    this.#report(new JatahError(HIDDEN_CLIENTS), request);
    return tooMany ? untrustedProxy(HIDDEN_CLIENTS) : verdict;
  }

  #takeOf(key: Key, usage: Usage, visit: Visit): TakeBody {
    const take = takeBody(this.#options.limit, key, usage);
    if (take.cost === undefined) take.path = pricedPath(visit);
    return take;
  }

  /** Never fails. An unknown plan gets the default quota, so that a new plan's customers are not locked out. */
  async #decideTake(takeOf: (withPlan: boolean) => TakeBody, request: Req, visit: Visit): Promise<Verdict> {
    const accept = visit.header("accept") ?? "";
    let requested: TakeBody | undefined;
    let reply: Reply;
    for (let withPlan = true; ; withPlan = false) {
      try {
        const take = takeOf(withPlan);
        requested ??= take;
        reply = await this.#take(take, requested);
        break;
      } catch (error) {
        const unknownPlan = error instanceof InvalidError && error.problem.type === PROBLEM + "unknown-plan";
        if (!unknownPlan || !withPlan) return this.#undecided(error, requested, request, accept);
        this.#report(error, request);
      }
    }
    if (reply.allowed) {
      if (reply.delay_ms) await sleep(reply.delay_ms);
      return { headers: reply.headers };
    }
    if (reply.source === "deny" || reply.empty_share) {
      return unavailable(reply.retry_after_ms || undefined, reply.headers);
    }
    return limited(this.#options.limit, reply, accept);
  }

  /** Sends a take, which differs from the requested one if that named an unknown plan. */
  async #take(take: TakeBody, requested: TakeBody): Promise<Reply> {
    const json = JSON.stringify(take);
    const remembered = this.#denials.get(json);
    if (remembered) return remembered;
    const learn = (reply: Reply) => this.#fallback?.learn(requested, reply, take !== requested);
    const reply = await this.#client.takeJSON(json, learn);
    learn(reply);
    if (!reply.allowed && reply.source !== "deny") this.#denials.add(json, reply);
    return reply;
  }

  /** Calls none of the functions among the options, because they may rely on a known visitor. */
  async #preflight(address: string, request: Req, visit: Visit): Promise<Verdict> {
    const waitMs = this.#preflightBound.take(address, PREFLIGHT_RULE); // nothing is free without bound
    if (waitMs > 0) return limitedLocally([], { cost: 0, waitMs }, visit.header("accept") ?? "");
    const { plan, cost, quota } = this.#options;
    const usage = { plan: constant(plan), cost: constant(cost), quota: constant(quota) };
    const own: TakeBody = { ...this.#takeOf(["preflight", address], usage, visit), preflight: true };
    const pay = (take: TakeBody) =>
      this.#decideTake((withPlan) => (withPlan ? take : { ...take, plan: undefined }), request, visit);
    return this.#preflights.admit(address, own, pay);
  }

  /** Reports a failed take, and lets the fallback decide it unless the take itself was wrong. */
  #undecided(error: unknown, take: TakeBody | undefined, request: Req, accept: string): Verdict {
    if (!(error instanceof UnavailableError) || !take) {
      this.#report(error, request);
      return isBadKey(error) ? badKey() : misconfigured();
    }
    const decision = this.#fallback?.decide(take, !error.mustDeny);
    this.#report(decision ? withWarning(warning(decision), error) : error, request);
    if (!decision) return unavailable();
    return decision.waitMs > 0 ? limitedLocally([take.limit], decision, accept) : {};
  }

  /** A faulty onError must neither change the response nor end the process with an unhandled rejection. */
  #report(error: unknown, request: Req): void {
    const call = async () => this.#onError(error, request);
    call().catch((fault) => console.error("jatah: onError failed:", fault));
  }
}

function valueFor<Req, T>(request: Req, option: PerRequest<Req, T> | undefined) {
  return typeof option === "function" ? (option as (request: Req) => Optional<T>)(request) : (option as Optional<T>);
}

function constant<Req, T>(option: PerRequest<Req, T> | undefined): T | undefined {
  return typeof option === "function" ? undefined : option;
}

/** Accepts no other truthy value, because `skip: (req) => req.get("X-Internal")` would exempt whoever sends that. */
function checkSkip(skip: unknown): boolean {
  if (skip == null || typeof skip === "boolean") return skip === true;
  throw new TypeError(`skip must be true or false, not a value of type ${typeof skip}`);
}

/** Returns a copy of an error with a warning in front, because the takes of a batch share the original. */
function withWarning(text: string, { message, cause, uncertain, mustDeny }: UnavailableError): UnavailableError {
  return Object.assign(new UnavailableError(`${text}: ${message}`, { cause }), { uncertain, mustDeny });
}

function isBadKey(error: unknown): boolean {
  return error instanceof InvalidError && error.problem.field?.startsWith("key") === true;
}

/** Logs each kind of error apart, so that visitors without a key cannot hide an outage or a bug. */
function throttledLog(): (error: unknown) => void {
  const nextAt = { key: 0, unavailable: 0, other: 0 };
  return (error) => {
    const kind = isBadKey(error) ? "key" : error instanceof UnavailableError ? "unavailable" : "other";
    if (performance.now() < nextAt[kind]) return;
    nextAt[kind] = performance.now() + LOG_INTERVAL_MS;
    const isOurs = error instanceof JatahError;
    console.error("jatah:", isOurs ? String(error) : error); // the application's own errors keep their stack trace
  };
}
