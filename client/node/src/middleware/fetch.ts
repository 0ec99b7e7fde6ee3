import type { BaseClient } from "../client.js";
import { addressKey } from "./address.js";
import { Gate, type MiddlewareOptions } from "./gate.js";
import { setHeaders } from "./headers.js";
import { isFree, MAX_ANSWER_BYTES } from "./preflights.js";

/** The headers of NextResponse.next() and NextResponse.rewrite(). */
const PASSED_ON = ["x-middleware-next", "x-middleware-rewrite"];

/**
 * Wraps a Request/Response handler. A Request has no address, so the option address must return the visitor's, as the
 * platform reports it. It gives the default key, and bounds CORS preflights, which carry no credentials.
 * A handler may return nothing, as Next.js middleware does to pass a request on.
 * It throws if an option is unknown or invalid.
 */
export function limitFetch<Req extends Request, Args extends unknown[], Result extends Response | null | void>(
  client: BaseClient,
  options: MiddlewareOptions<Req> & { address: (request: Req) => string | null | undefined },
  handler: (request: Req, ...args: Args) => Result | Promise<Result>,
): (request: Req, ...args: Args) => Promise<Response | Result> {
  const { address, ...others } = { ...options };
  if (typeof address !== "function") {
    throw new TypeError("limitFetch needs the option address: a function that returns the visitor's IP address");
  }
  const gate = new Gate<Req>("limitFetch", client, others, (request) => addressKey(address(request)));
  if (typeof handler !== "function") throw new TypeError("limitFetch needs a handler as its third argument");
  return async (request, ...args) => {
    const { pathname: path, search: query } = new URL(request.url);
    const header = (name: string) => request.headers.get(name);
    const lostAddress = () => request.signal.aborted && !address(request);
    const verdict = await gate.decide(request, { method: request.method, path, query, header, lostAddress });
    if (verdict.settle) return withoutBody(() => handler(request, ...args), verdict.settle, others.key != null);
    let response: Response;
    if (verdict.denial) {
      response = new Response(verdict.denial.body, { status: verdict.denial.status });
    } else {
      const original = await handler(request, ...args);
      if (!original) return original;
      if (original.status < 200) return original; // an upgrade cannot be copied
      if (!verdict.headers) return original;
      response = new Response(original.body, original); // the handler's headers may be immutable
    }
    setHeaders(verdict, Boolean(header("origin")), response.headers);
    return response;
  };
}

/**
 * Handles a preflight. Next.js middleware passes one on without seeing its response, so real ones count too. But if
 * the limit is not by address, they stay free, or a whole office would share the limit of one user.
 */
async function withoutBody<Result extends Response | null | void>(
  handle: () => Result | Promise<Result>,
  settle: (free: boolean) => void,
  freeIfUnseen: boolean,
): Promise<Response | Result> {
  let free = false;
  try {
    const original = await handle();
    const unseen = !original || PASSED_ON.some((name) => original.headers.has(name));
    free = unseen && freeIfUnseen;
    if (unseen || original.status < 200) return original;
    const isFreeWith = (bytes: number) => isFree(original.status, (name) => original.headers.get(name), bytes);
    const reader = original.body?.getReader();
    let bytes = 0;
    while (reader && bytes <= MAX_ANSWER_BYTES && isFreeWith(bytes)) {
      const { done, value } = await reader.read();
      if (done) break;
      bytes += value.length;
    }
    reader?.cancel().catch(() => {}); // nobody will read the rest
    free = isFreeWith(bytes);
    const response = new Response(null, original);
    response.headers.delete("Content-Length");
    return response;
  } finally {
    settle(free);
  }
}
