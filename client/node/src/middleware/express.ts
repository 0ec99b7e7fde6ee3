import type { BaseClient } from "../client.js";
import { addressKey } from "./address.js";
import { Gate, type MiddlewareOptions } from "./gate.js";
import { setHeaders } from "./headers.js";
import { isFree } from "./preflights.js";
import type { Verdict } from "./verdict.js";
import type { Visit } from "./visit.js";

/** The common parts of an Express request. For the others, annotate the parameter of your function. */
export interface ExpressRequest {
  ip?: string | undefined;
  method: string;
  originalUrl: string;
  baseUrl: string;
  path: string;
  headers?: object;
  socket?: {
    destroyed: boolean;
    localAddress?: string | undefined;
    remoteAddress?: string | undefined;
    server?: { address(): unknown };
  };
  get(name: string): string | undefined;
}

export interface ExpressResponse {
  statusCode: number;
  getHeader(name: string): unknown;
  setHeader(name: string, value: string): unknown;
  removeHeader(name: string): unknown;
  end(body: string): unknown;
}

/**
 * Returns middleware for Express 4 and 5. The default key is the addressKey of req.ip, so behind a proxy, set Express's
 * "trust proxy". Otherwise all visitors share the proxy's key. It throws if an option is unknown or invalid.
 */
export function limitExpress<Req extends ExpressRequest>(client: BaseClient, options: MiddlewareOptions<Req>) {
  const gate = new Gate("limitExpress", client, options, (request) => addressKey(request.ip));
  return (request: Req, response: ExpressResponse, next: (error?: unknown) => void): void => {
    gate
      .decide(request, visitOf(request))
      .then((verdict) => {
        apply(verdict, Boolean(request.get("origin")), response);
        if (!verdict.denial) next();
      })
      .catch(next); // Express 4 ignores a rejected promise
  };
}

function visitOf(request: ExpressRequest): Visit {
  const { baseUrl, originalUrl, path } = request;
  const [received = ""] = originalUrl.split("?", 1);
  // At a mount point, Express adds a slash. With it, a path that is listed as free would cost a token.
  const slashAdded = path === "/" && received === baseUrl;
  return {
    method: request.method,
    path: slashAdded ? baseUrl : baseUrl + path, // not originalUrl, because a middleware may have rewritten the URL
    query: originalUrl.slice(received.length),
    header: (name) => request.get(name),
    lostAddress: () => lostAddress(request),
  };
}

/** Node looks the address up when it is first read, which fails after a hang-up. A unix socket never has one. */
function lostAddress({ ip, socket }: ExpressRequest): boolean {
  if (ip || !socket || socket.remoteAddress) return false;
  if (socket.destroyed) return typeof socket.server?.address() !== "string"; // the path of a unix socket
  return socket.localAddress !== undefined; // a TCP connection whose reset Node has yet to notice
}

function apply(verdict: Verdict, crossOrigin: boolean, response: ExpressResponse): void {
  setHeaders(verdict, crossOrigin, {
    get: (name) => response.getHeader(name)?.toString() ?? null,
    set: (name, value) => response.setHeader(name, value),
    delete: (name) => response.removeHeader(name),
  });
  if (verdict.settle) dropBody(response, verdict.settle);
  if (verdict.denial) {
    response.statusCode = verdict.denial.status;
    response.setHeader("Content-Length", String(Buffer.byteLength(verdict.denial.body)));
    response.end(verdict.denial.body);
  }
}

type Method = (...args: unknown[]) => unknown;

/** Makes the response to a preflight ignore what is written to its body, and settles it when it ends. */
function dropBody(response: ExpressResponse, settle: (free: boolean) => void): void {
  const raw = response as unknown as Record<"writeHead" | "write" | "end" | "setHeader" | "once", Method>;
  let bytes = 0;
  let settled = false;
  const count = ([chunk]: unknown[]) => {
    if (typeof chunk === "string" || chunk instanceof Uint8Array) bytes += Buffer.byteLength(chunk);
  };
  const finish = (free: boolean) => {
    if (!settled) settle(free);
    settled = true;
  };
  raw.once("close", () => finish(false)); // after a hang-up, the handler may never end the response
  const { writeHead, write, end } = raw;
  const callbacks = (args: unknown[]) => args.filter((arg) => typeof arg === "function");
  raw.write = (...args) => {
    count(args);
    return write.call(raw, "", ...callbacks(args));
  };
  raw.end = (...args) => {
    count(args);
    finish(isFree(response.statusCode, (name) => response.getHeader(name), bytes));
    return end.call(raw, "", ...callbacks(args));
  };
  raw.writeHead = (status, ...args) => {
    // Headers that are passed here would override the length. They are an object, or names and values in turn.
    const given = args.find((arg) => typeof arg === "object") ?? {};
    const list: unknown[] = Array.isArray(given) ? given : Object.entries(given).flat();
    for (let i = 0; i < list.length; i += 2) raw.setHeader(list[i], list[i + 1]);
    response.removeHeader("Transfer-Encoding");
    response.setHeader("Content-Length", "0");
    return writeHead.call(raw, status);
  };
}
