import type { Bucket, Reply } from "../decision.js";
import { monotonic } from "../timers.js";
import type { TakeBody } from "../validate.js";
import { Buckets, refillMs } from "./buckets.js";
import { joined, Table } from "./table.js";

type Rule = readonly [Bucket, ...Bucket[]];

/** The rule for a take of which nothing is known. It counts requests, because the unit of the costs is unknown too. */
const GUESS: Rule = [{ burst: 100, per_second: 10 }];
const MAX_BUCKETS = 16; // more than a node sends

export interface LocalDecision {
  /** 0 admits the request, and Infinity means that waiting will not help. */
  waitMs: number;
  cost: number;
  blocked?: true;
  guessed?: true;
}

interface Learned<T> {
  value: T;
  /** The number of the answer that last confirmed the value. */
  recency: number;
}

/** A key's last denial by a node, on the clock of monotonic(). */
interface Denial {
  blockedUntil: number;
  /** The index of the bucket that lacked the tokens. */
  empty: number;
  /** That bucket is not full before this. */
  fullAt: number;
}

/**
 * LocalFallback decides takes in this process, by what the nodes have said about similar ones.
 *
 * No answer touches the local usage, or each failure that a flood forces would grant a new burst. Usage and denials
 * belong to the key alone, so that naming another plan does not shed them.
 */
export class LocalFallback {
  #always?: "allow" | "deny";
  #answers = 0;
  readonly #rulesByPlan = new Table<Learned<Rule>>(byRecency);
  readonly #overridesByKey = new Table<Learned<Rule>>(byRecency);
  /** Holds only costs other than 1. */
  readonly #costsByPath = new Table<Learned<number>>(byRecency);
  readonly #denialsByKey = new Table<Denial>(blocksThenEmptiest);
  /** When a cost of 0 passes again, on the clock of monotonic(). */
  readonly #debtsByKey = new Table<number>((repaidAt) => repaidAt);
  /** The quota of preflights, which the node chooses. */
  #preflightRule: Rule | undefined;
  readonly #usage = new Buckets();

  /** Learns from a node's decision. If the plan is unknown, the reply is that for the default quota. */
  learn(take: TakeBody, reply: Reply, unknownPlan = false): void {
    const { local, allowed, cost = 0 } = reply;
    if (!local) return;
    const always = local.always === "allow" || local.always === "deny" ? local.always : undefined;
    const rule = isRule(local.buckets) ? local.buckets : undefined;
    if (!always && !rule) return;
    this.#always = always;
    if (take.preflight) {
      if (!local.override) this.#preflightRule = rule;
      return; // its quota and its cost are not those of other requests
    }
    if (!allowed && reply.source === "deny") return; // the node knew nothing about the key

    const key = joined(take.key);
    if (!allowed) this.#learnDenial(key, reply, rule);
    else if (cost > 0) this.#denialsByKey.delete(key);
    if (allowed) this.#debtsByKey.delete(key);

    const recency = ++this.#answers;
    if (take.path !== undefined) {
      if (cost === 1) this.#costsByPath.delete(take.path);
      else this.#costsByPath.set(take.path, { value: cost, recency });
    }

    if (!rule) return;
    if (local.override) return this.#overridesByKey.set(key, { value: rule, recency });
    this.#overridesByKey.delete(key);
    // Visitors may be able to invent plans, so unknown ones rank below all others, and by recency among themselves.
    this.#rulesByPlan.set(planName(take), { value: rule, recency: unknownPlan ? -1 / recency : recency });
  }

  #learnDenial(key: string, reply: Reply, rule: Rule | undefined): void {
    const { blocked, cost = 0, retry_after_ms: waitMs } = reply;
    if (reply.empty_share) return; // says nothing about the key
    if (waitMs == null && !blocked) return; // the cost was too high, which says nothing about the usage
    const retryAt = monotonic() + (waitMs ?? Infinity);
    const named = reply.local?.empty ?? 0;
    const empty = Number.isInteger(named) && rule?.[named] ? named : 0;
    const bucket = rule?.[empty];
    const restMs = bucket ? refillMs(bucket, Math.max(bucket.burst - cost, 0)) : 0;
    this.#denialsByKey.set(key, { blockedUntil: blocked ? retryAt : 0, empty, fullAt: retryAt + restMs });
    if (cost === 0 && !blocked) this.#debtsByKey.set(key, retryAt);
  }

  /**
   * Decides a take, or returns nothing if only a node may. It guesses only in an outage, because a visitor can cause
   * other failures, and the guess may be far above the limit.
   */
  decide(take: TakeBody, outage: boolean): LocalDecision | undefined {
    if (this.#always === "deny") return undefined;
    const key = joined(take.key);
    const cost = take.cost ?? this.#costsByPath.get(take.path ?? "")?.value ?? 1;
    const { blockedUntil = 0, empty = 0, fullAt = 0 } = this.#denialsByKey.get(key) ?? {};
    const blockedMs = blockedUntil - monotonic();
    if (blockedMs > 0) return { waitMs: Math.ceil(blockedMs), cost, blocked: true };
    if (this.#always === "allow") return { waitMs: 0, cost };
    const debtMs = (this.#debtsByKey.get(key) ?? 0) - monotonic();
    if (cost === 0 && debtMs > 0) return { waitMs: Math.ceil(debtMs), cost }; // the buckets deny any other cost

    const rule = this.#overridesByKey.get(key) ?? this.#rulesByPlan.get(planName(take));
    const buckets = (take.preflight && this.#preflightRule) || rule?.value;
    if (buckets) return { waitMs: this.#usage.take(key, buckets, cost, empty, fullAt), cost };
    return outage ? { waitMs: this.#usage.take(key, GUESS, 1, empty, fullAt), cost: 1, guessed: true } : undefined;
  }
}

/** Tells the operator what a local decision means. A wrong address looks like an outage, and must not go unnoticed. */
export function warning({ guessed }: LocalDecision): string {
  const instead = guessed
    ? `knows no limit, so each key gets ${GUESS[0].per_second} requests a second; check the nodes' addresses`
    : "applies the limit that it last learned";
  return `the shared limit is not enforced, and this process ${instead}`;
}

/** Names a take's plan and quota. */
function planName({ plan = "", rate, rates, burst }: TakeBody): string {
  return rate || rates || burst ? joined([plan, rate, burst, ...(rates ?? [])]) : plan;
}

function isRule(buckets: unknown): buckets is Rule {
  return Array.isArray(buckets) && buckets.length > 0 && buckets.length <= MAX_BUCKETS && buckets.every(isBucket);
}

function isBucket(bucket: Bucket | null): boolean {
  if (!bucket) return false;
  return Number.isInteger(bucket.burst) && bucket.burst >= 0 && Number.isFinite(bucket.per_second) &&
    bucket.per_second > 0;
}

function byRecency({ recency }: Learned<unknown>): number {
  return recency;
}

function blocksThenEmptiest({ blockedUntil, fullAt }: Denial): number {
  return blockedUntil > monotonic() ? Number.MAX_SAFE_INTEGER + blockedUntil : fullAt;
}
