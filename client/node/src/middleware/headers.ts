import type { HeaderValues } from "../decision.js";
import type { Verdict } from "./verdict.js";

/** The headers of a response, in any framework. Names are case-insensitive. */
export type ResponseHeaders = Pick<Headers, "get" | "set" | "delete">;

const EXPOSE_HEADERS = "Access-Control-Expose-Headers";
const EXPOSED =
  "Retry-After, RateLimit, RateLimit-Policy, X-RateLimit-Limit, X-RateLimit-Remaining, X-RateLimit-Reset, " +
  "RateLimit-Limit, RateLimit-Remaining, RateLimit-Reset";
/** An outer handler may have set these for the normal response. */
const STALE = ["Content-Encoding", "Content-Length", "ETag", "Last-Modified"];
/** The two sets of headers that describe only one limit. A node may send either, both or none. */
const SINGLE_PREFIXES = ["x-ratelimit-", "ratelimit-"];
const SIGNS_OF_A_LIMITER = ["RateLimit-Policy", "RateLimit", "X-RateLimit-Remaining", "RateLimit-Remaining"];
/** A member of a list (RFC 9651). A quoted string may contain commas. */
const MEMBER = /(?:"(?:[^"\\]|\\.)*"|[^,"])+/g;
const QUOTED_NAME = /^"(?:[^"\\]|\\.)*"/;

/** Adds a verdict's headers to a response that other limiters may have filled. */
export function setHeaders({ headers, denial }: Verdict, crossOrigin: boolean, out: ResponseHeaders): void {
  if (!headers) return;
  const stacked = SIGNS_OF_A_LIMITER.some((name) => out.get(name));
  for (const [name, value] of Object.entries(stacked ? merge(headers, out) : headers)) out.set(name, value);
  if (denial) {
    for (const name of STALE) out.delete(name);
    out.set("Cache-Control", "no-store");
  }
  if (!crossOrigin) return;
  const exposed = out.get(EXPOSE_HEADERS);
  if (!exposed?.includes(EXPOSED)) out.set(EXPOSE_HEADERS, exposed ? `${exposed}, ${EXPOSED}` : EXPOSED);
  // A CORS handler behind the middleware never sees a denial. Browsers accept "*" only without cookies.
  const corsHasRun = out.get("Access-Control-Allow-Origin") || out.get("Vary")?.includes("Origin");
  if (denial && !corsHasRun) out.set("Access-Control-Allow-Origin", "*");
}

/** Returns the headers to set. The lists name every limit, and the tightest limit supplies the single values. */
function merge(headers: HeaderValues, out: ResponseHeaders): HeaderValues {
  const ours = Object.fromEntries(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value]));
  const theirLimit = out.get("ratelimit-limit");
  const sendsLimit = "ratelimit-limit" in ours;

  for (const prefix of SINGLE_PREFIXES) {
    const names = ["limit", "remaining", "reset"].map((field) => prefix + field);
    if (!names.some((name) => name in ours)) continue;
    const left = Number(ours[prefix + "remaining"] ?? Infinity);
    const theirsLeft = out.get(prefix + "remaining");
    const waitsLonger = Number(ours[prefix + "reset"] ?? -1) > Number(out.get(prefix + "reset") ?? -1);
    const winsTie = left === Number(theirsLeft) && ("retry-after" in ours || waitsLonger);
    const tightest = theirsLeft === null || left < Number(theirsLeft) || winsTie;
    for (const name of names) {
      if (tightest) out.delete(name);
      else delete ours[name];
    }
  }

  // A legacy policy such as 30;w=10 has no names to merge by, so it comes from the limiter that supplies
  // RateLimit-Limit. A policy that does not describe that header is the application's own, and stays.
  if (!QUOTED_NAME.test(ours["ratelimit-policy"] ?? "")) {
    const [limit, theirs] = [ours["ratelimit-limit"], out.get("ratelimit-policy")];
    const shown = legacyMember(ours["ratelimit-policy"], limit);
    const describesUs = shown !== undefined && legacyMember(theirs, limit) === shown;
    if (limit && legacyMember(theirs, theirLimit) && !describesUs) out.delete("ratelimit-policy");
    if (out.get("ratelimit-policy") || (sendsLimit && !limit)) delete ours["ratelimit-policy"];
  }

  // One limit may be stacked with two keys. It is listed once, for the key that has less left.
  const replaced = new Set<string>();
  const mergeList = (field: string, replaces: (name: string, member: string, theirs: string) => boolean) => {
    const list = members(out.get(field));
    for (const [name, member] of members(ours[field])) {
      const theirs = list.get(name);
      if (theirs !== undefined && !replaces(name, member, theirs)) continue;
      if (list.delete(name)) replaced.add(name);
      list.set(name, member);
    }
    if (list.size > 0) ours[field] = [...list.values()].join(", ");
  };
  mergeList("ratelimit", (_, member, theirs) => hasLessLeft(member, theirs));
  mergeList("ratelimit-policy", (name) => replaced.has(name));
  return ours;
}

/** Returns the members of a list by their names. */
function members(list: string | null | undefined): Map<string, string> {
  const all = (list?.match(MEMBER) ?? []).map((member) => member.trim()).filter(Boolean);
  return new Map(all.map((member) => [QUOTED_NAME.exec(member)?.[0] ?? member, member]));
}

/** Returns the member of a legacy policy that has the quota. */
function legacyMember(policy: string | null | undefined, quota: string | null | undefined): string | undefined {
  return quota ? [...members(policy).values()].find((member) => member.startsWith(`${quota};`)) : undefined;
}

/** Reports whether our member has fewer tokens left, or as many and a longer wait. */
function hasLessLeft(ours: string, theirs: string): boolean {
  // Another limiter may follow draft 12, which renames r to a, and t to w.
  const theirsLeft = Math.min(parameter(theirs, "r"), parameter(theirs, "a"));
  if (parameter(ours, "r") !== theirsLeft) return parameter(ours, "r") < theirsLeft;
  return parameter(ours, "t") > Math.min(parameter(theirs, "t"), parameter(theirs, "w"));
}

function parameter(member: string, name: string): number {
  const value = member.replace(QUOTED_NAME, "").split(`;${name}=`)[1];
  return value === undefined ? Infinity : parseInt(value, 10);
}
