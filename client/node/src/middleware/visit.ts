/** What the middleware reads from a request, in any framework. */
export interface Visit {
  method: string;
  /** The path that the application routes, percent-encoded and without the query. */
  path: string;
  query: string;
  /** Takes a name in lower case. */
  header(name: string): string | null | undefined;
  /** Reports whether the visitor hung up before the server read its address. */
  lostAddress(): boolean;
}

/** No browser puts these into a preflight, and they could make a handler do real work. */
const NEVER_IN_PREFLIGHT = [
  "authorization", "cookie", "x-api-key", "content-type", "upgrade", "transfer-encoding",
  "x-http-method-override", "x-http-method", "x-method-override",
];
// One more than a node reads, so that it prices a longer path as the most expensive route.
const MAX_PATH_BYTES = 2049;

/** Reports whether a request is a CORS preflight as a browser sends it: without credentials or a body. */
export function isPreflight({ method, query, header }: Visit): boolean {
  if (method !== "OPTIONS" || !header("origin") || !header("access-control-request-method")) return false;
  const hasBody = (header("content-length") ?? "0") !== "0";
  const overridesMethod = new URLSearchParams(query).has("_method");
  return !hasBody && !overridesMethod && NEVER_IN_PREFLIGHT.every((name) => header(name) == null);
}

/** Returns the path by which a node prices a request. It is ASCII and bounded, so no visitor can fail a batch. */
export function pricedPath({ path }: Visit): string {
  return path.slice(0, MAX_PATH_BYTES).replace(/[^\x21-\x7e]/gu, percentEncode).slice(0, MAX_PATH_BYTES);
}

function percentEncode(char: string): string {
  const code = char.charCodeAt(0);
  const bytes = code <= 0xff ? [code] : [...new TextEncoder().encode(char)]; // Node reads a request line as Latin-1
  return bytes.map((byte) => `%${byte.toString(16).toUpperCase().padStart(2, "0")}`).join("");
}
