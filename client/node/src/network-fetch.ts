import type { Exchange, HttpResponse, Network, SystemError } from "./network.js";

/** Uses fetch, and leaves the connections to the runtime. */
export const fetchNetwork: Network = {
  sharesIO: false,
  endpoint: (url) => ({
    request: (path, headers, body) => request(url + path, headers, body),
    closeIdleConnections() {}, // fetch has no way to do that
  }),
};

function request(url: string, headers: Record<string, string>, body: string | undefined): Exchange {
  const controller = new AbortController();
  const method = body === undefined ? "GET" : "POST";
  const send = async (): Promise<HttpResponse> => {
    const response = await fetch(url, { method, headers, body, signal: controller.signal, redirect: "manual" });
    return { status: response.status, headers: Object.fromEntries(response.headers), text: await response.text() };
  };
  const exchange: Exchange = {
    response: send().catch((error: Error) => {
      const cause = (error.cause ?? error) as SystemError;
      exchange.maybeSent = !(cause.errors ?? [cause]).every(precedesRequest);
      throw cause;
    }),
    maybeSent: true, // fetch does not say when it has connected
    abort: (reason) => controller.abort(reason),
    unref() {},
  };
  return exchange;
}

function precedesRequest({ syscall, code }: SystemError): boolean {
  return syscall === "connect" || syscall === "getaddrinfo" || /CONNECT_TIMEOUT|CERT|UNABLE_TO_VERIFY/.test(`${code}`);
}
