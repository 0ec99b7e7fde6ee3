import type { BaseClient } from "../client.js";
import { addressKey } from "./address.js";
import { Gate, type MiddlewareOptions } from "./gate.js";
import { setHeaders } from "./headers.js";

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
    let response: Response;
    if (verdict.denial) {
      response = new Response(verdict.denial.body, { status: verdict.denial.status });
    } else {
      const original = await handler(request, ...args);
      if (!original) return original;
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
