// Arguments are checked before they join a batch, because a node rejects a malformed batch for all of its callers.
import { InvalidError, PROBLEM } from "./errors.js";

type KeyPart = string | number | bigint;

/**
 * Whose usage is counted: a string, an integer, or parts such as ["tenant-7", "alice"]. At most 1024 bytes.
 * Keys are visible to monitoring, so use an account's ID and not a credential.
 */
export type Key = KeyPart | readonly KeyPart[];

/**
 * A quota instead of that of the limit or plan. The key keeps its usage.
 * Any count is valid, so a huge one can stand for "unlimited". A bucket with one rate also accepts any period.
 */
export interface Quota {
  /** Such as "100/month". */
  rate?: string;
  /** Instead of rate: up to 8 rates that all apply, such as ["10/s", "1000/h"]. */
  rates?: readonly string[];
  burst?: number;
}

export interface Usage {
  /** The number of tokens, 1 by default. */
  cost?: number;
  plan?: string;
  quota?: Quota;
}

/** A valid take, as the HTTP API spells it. */
export interface TakeBody {
  limit: string;
  key: string | string[];
  cost?: number;
  plan?: string;
  rate?: string;
  rates?: string[];
  burst?: number;
  path?: string;
  preflight?: true;
}

export const MAX_KEY_BYTES = 1024;
const MAX_TEXT_CHARS = 1024;
const MAX_RATES = 8;
const QUOTA_OPTIONS = ["rate", "rates", "burst"];
export const LONE_SURROGATE = /\p{Surrogate}/u;

/** Throws a TypeError for an unknown option. A misspelt `plan` would otherwise go unnoticed until a customer calls. */
export function checkOptions(what: string, options: object, known: readonly string[]): void {
  if (typeof options !== "object" || options === null || Array.isArray(options)) {
    throw new TypeError(`${what} needs an object with ${listOptions(known)}`);
  }
  for (const name in options) {
    if (known.includes(name)) continue;
    const advice =
      name === "idempotencyKey"
        ? "a call whose response is lost is not repeated, so check the error's field uncertain instead"
        : `it has ${listOptions(known)}`;
    throw new TypeError(`${what} has no option "${name}"; ${advice}`);
  }
}

function listOptions(known: readonly string[]): string {
  return known.length > 0 ? `the options ${known.join(", ")}` : "no options";
}

export function takeBody(limit: string, key: Key | null | undefined, { cost, plan, quota }: Usage): TakeBody {
  const body: TakeBody = { limit: checkText("limit", limit), key: checkKey(key) };
  if (cost != null) body.cost = checkInteger("cost", cost, 0);
  if (plan != null && plan !== "") body.plan = checkPlan(plan);
  if (quota != null) Object.assign(body, checkQuota(quota));
  return body;
}

function checkQuota(quota: Quota): Partial<TakeBody> {
  checkOptions("quota", quota, QUOTA_OPTIONS);
  const { rate, rates, burst } = quota;
  const fields: Partial<TakeBody> = {};
  if (rate != null) fields.rate = checkText("rate", rate);
  if (rates != null) {
    if (!Array.isArray(rates) || rates.length < 1 || rates.length > MAX_RATES) {
      throw new InvalidError(`rates must be an array of 1 to ${MAX_RATES} strings, such as ["10/s", "1000/h"]`);
    }
    fields.rates = Array.from(rates, (one) => checkText("each of rates", one));
  }
  // A huge burst stands for "unlimited". The node lowers it anyway, so it need not be exact.
  const huge = Number.isInteger(burst) && Number(burst) > Number.MAX_SAFE_INTEGER;
  if (burst != null) fields.burst = huge ? Number.MAX_SAFE_INTEGER : checkInteger("burst", burst, 1);
  return fields;
}

export function checkInteger(name: string, value: number, min: number): number {
  if (Number.isSafeInteger(value) && value >= min) return value;
  throw new InvalidError(`${name} must be a safe integer of at least ${min}, not ${describe(value)}`);
}

function checkText(name: string, value: string): string {
  if (isText(value)) return value;
  throw new InvalidError(`${name} must be a string of 1 to ${MAX_TEXT_CHARS} Unicode characters`);
}

function isText(value: unknown): boolean {
  return typeof value === "string" && value !== "" && value.length <= MAX_TEXT_CHARS && !LONE_SURROGATE.test(value);
}

function checkPlan(plan: string): string {
  if (typeof plan !== "string") throw new InvalidError(`plan must be a string, not ${describe(plan)}`);
  if (isText(plan)) return plan;
  throw new InvalidError("the plan's name is too long or not valid Unicode", { type: PROBLEM + "unknown-plan" });
}

/** The problem's field is "key" if a visitor can have caused the error. A wrong type is the programmer's fault. */
export function checkKey(key: Key | null | undefined): string | string[] {
  const parts = Array.isArray(key) ? Array.from(key, keyPart) : keyPart(key);
  const text = typeof parts === "string" ? parts : parts.join(" ");
  if (text === "") throw badKey("is empty");
  if (LONE_SURROGATE.test(text)) throw badKey("is not valid Unicode");
  const mayBeTooLong = 3 * text.length > MAX_KEY_BYTES; // a UTF-16 unit takes at most 3 bytes
  if (mayBeTooLong && new TextEncoder().encode(text).length > MAX_KEY_BYTES) {
    throw badKey(`is longer than ${MAX_KEY_BYTES} bytes; use a hash of it`);
  }
  return parts;
}

function keyPart(part: unknown): string {
  if (typeof part === "string") return part;
  if (typeof part === "bigint" || Number.isSafeInteger(part)) return String(part);
  if (part == null) throw badKey("is missing");
  throw new InvalidError(`a key must be a string, an integer or an array of them, not ${describe(part)}`);
}

function badKey(why: string): InvalidError {
  return new InvalidError(`the key ${why}`, { field: "key" });
}

function describe(value: unknown): string {
  return typeof value === "number" ? String(value) : `a value of type ${typeof value}`;
}
