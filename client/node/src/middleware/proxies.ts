// Notices a proxy that nobody has configured, behind which all visitors have the same address.
import { addressKey } from "./address.js";
import type { Visit } from "./visit.js";

export const HIDDEN_CLIENTS =
  "requests come through a proxy that is not trusted, so all visitors share one limit: " +
  "set Express's 'trust proxy', or give limitFetch an address that reads the proxy's header";
const FORWARDING = ["x-forwarded-for", "forwarded", "cf-connecting-ip", "x-real-ip", "true-client-ip", "x-client-ip"];
/** The keys of loopback, private, link-local and carrier-grade addresses, and of a peer without an address. */
const INTERNAL = [
  /^(10|127|169\.254|192\.168|172\.(1[6-9]|2\d|3[01])|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\./,
  /^(::\/64|f([cd].|e[89ab]).:|unknown)/,
];
/** The characters that are read at the end of a header, where the proxies write. */
const MAX_READ = 512;

/**
 * Reports whether an address key is internal, although the request was forwarded for somebody else. If a forwarding
 * header names the address, the framework has already found the visitor.
 */
export function hidesClient(key: string, { header }: Visit): boolean {
  if (!INTERNAL.some((pattern) => pattern.test(key))) return false;
  const entries = FORWARDING.flatMap((name) => header(name)?.slice(-MAX_READ).match(/[^,;=" \t]+/g) ?? []);
  return entries.length > 0 && (key === "unknown" || !entries.some((entry) => addressKey(entry) === key));
}
