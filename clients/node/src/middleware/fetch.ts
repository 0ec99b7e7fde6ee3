import type { BaseClient } from "../client.js";
import type { Key } from "../validate.js";
import { Gate, type MiddlewareOptions, type PerRequest } from "./gate.js";
import { setHeaders } from "./headers.js";

/**
 * Wraps a Request/Response handler. A Request has no address, so the key is required. For the same reason, CORS
 * preflights are bounded by their key, and those without one share a bound.
 * It throws if an option is unknown or invalid.
 */
export function limitFetch<Req extends Request, Args extends unknown[]>(
  client: BaseClient,
  options: MiddlewareOptions<Req> & { key: PerRequest<Req, Key> },
  handler: (request: Req, ...args: Args) => Response | Promise<Response>,
): (request: Req, ...args: Args) => Promise<Response> {
  const gate = new Gate<Req>("limitFetch", client, options);
  if (typeof handler !== "function") throw new TypeError("limitFetch needs a handler as its third argument");
  return async (request, ...args) => {
    const { pathname: path, search: query } = new URL(request.url);
    const header = (name: string) => request.headers.get(name);
    const verdict = await gate.decide(request, { method: request.method, path, query, header });
    let response: Response;
    if (verdict.denial) {
      response = new Response(verdict.denial.body, { status: verdict.denial.status });
    } else {
      const original = await handler(request, ...args);
      if (original.status < 200) return original; // an upgrade cannot be copied
      if (verdict.bodyless) return withoutBody(original);
      if (!verdict.headers) return original;
      response = new Response(original.body, original); // the handler's headers may be immutable
    }
    setHeaders(verdict, Boolean(header("origin")), response.headers);
    return response;
  };
}

function withoutBody(original: Response): Response {
  original.body?.cancel().catch(() => {}); // nobody will read it
  const response = new Response(null, original);
  response.headers.delete("Content-Length");
  return response;
}
