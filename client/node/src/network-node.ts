import type { LookupAddress } from "node:dns";
import type { Agent, ClientRequest, RequestOptions } from "node:http";
import type { LookupFunction, Socket } from "node:net";
import { sleep } from "./clock.js";
import {
  type Endpoint, type Exchange, type HttpResponse, lacksDescriptors, LOOKUP_PENDING, type Network, type SystemError,
} from "./network.js";
import { MAX_RESPONSE_SIZE, type Stream, Streams } from "./stream.js";

// An import would compile to require, which does not exist once a bundler has put this code into an ES module.
const dns = process.getBuiltinModule("node:dns");
const { closeSync, openSync } = process.getBuiltinModule("node:fs");
const http = process.getBuiltinModule("node:http");
const https = process.getBuiltinModule("node:https");
const { devNull } = process.getBuiltinModule("node:os");
const { urlToHttpOptions } = process.getBuiltinModule("node:url");

// Nodes close idle connections after 2 minutes, and proxies usually after 1. A request that crosses the close is lost.
const IDLE_MS = 30_000;
// TE asks for nothing. The node sees a proxy if that header is gone.
const UPGRADE = { Connection: "Upgrade, TE", Upgrade: "jatah-batch", TE: "deflate;q=0" };

/** Uses node:http, which costs a fraction of the CPU time of fetch. */
export const nodeNetwork: Network = {
  sharesIO: true,
  endpoint: (url, timeoutMs) => new NodeEndpoint(new URL(url), timeoutMs),
};

class NodeEndpoint implements Endpoint {
  readonly #secure: boolean;
  readonly #target: RequestOptions;
  readonly #prefix: string;
  // The application's global agent may use a proxy. An agent's idle sockets do not keep the process alive.
  readonly #agent: Agent;
  readonly #streams: Streams;

  constructor(url: URL, timeoutMs: number) {
    this.#secure = url.protocol === "https:";
    this.#target = urlToHttpOptions(url);
    this.#prefix = url.pathname === "/" ? "" : url.pathname;
    this.#agent = new (this.#secure ? https : http).Agent({
      keepAlive: true,
      timeout: IDLE_MS,
      lookup: boundedLookup(timeoutMs / 5),
      // If a name has several addresses, try the next one in time. Node accepts no less than 10 ms.
      autoSelectFamily: true,
      autoSelectFamilyAttemptTimeout: Math.ceil(Math.min(Math.max(timeoutMs / 5, 10), 250)),
    });
    this.#agent.on("free", (socket: Socket) => socket.on("data", dropIdleSocket));
    this.#streams = new Streams(timeoutMs);
  }

  request(path: string, headers: Record<string, string>, body: string | undefined): Exchange {
    const stream = path === "/v1/batch" ? this.#streams.get() : undefined;
    if (!stream) return this.#send(path, headers, body);
    return this.#sendOn(stream, body ?? "", () => this.#send(path, headers, body));
  }

  closeIdleConnections(): void {
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
    this.#streams.closeIdle();
  }

  /** Sends a batch on a stream, and by POST if the node has not acted on it. */
  #sendOn(stream: Stream, batch: string, sendByPost: () => Exchange): Exchange {
    let post: Exchange | undefined;
    let background = false;
    const answered = (text: string) => {
      if (text) {
        this.#streams.put(stream);
        return { status: 200, headers: {}, text };
      }
      stream.close();
      this.closeIdleConnections(); // the node may have closed them too, which the event loop is yet to notice
      post = sendByPost();
      if (background) post.unref();
      return post.response;
    };
    const failed = (error: Error) => {
      this.#streams.closeIdle(); // each would leave another batch uncertain
      throw error;
    };
    return {
      response: stream.exchange(batch).then(answered, failed),
      get maybeSent() {
        return post?.maybeSent ?? true;
      },
      abort: (reason) => (post ?? stream).abort(reason),
      unref: () => (background = true),
    };
  }

  #send(path: string, headers: Record<string, string>, body: string | undefined): Exchange {
    const request = this.#begin(body === undefined ? "GET" : "POST", path, headers);
    const requestUpgrade = () => this.#begin("GET", "/v1/stream", { ...headers, ...UPGRADE }).on("socket", unrefSocket);
    const exchange: Exchange = {
      response: responseTo(request).then((response) => {
        if (response.headers["jatah-stream"]) this.#streams.offered(requestUpgrade);
        return response;
      }),
      maybeSent: false,
      abort(reason) {
        request.emit("error", reason); // destroy reports nothing until the request has a socket
        request.destroy();
      },
      hangUp: () => request.socket?.end(),
      unref: () => request.on("socket", unrefSocket),
    };
    request.on("socket", (socket) => {
      if (socket.connecting) socket.once(this.#secure ? "secureConnect" : "connect", () => (exchange.maybeSent = true));
      else exchange.maybeSent = !socket.destroyed;
    });
    request.end(body);
    return exchange;
  }

  #begin(method: string, path: string, headers: Record<string, string>): ClientRequest {
    const request = (this.#secure ? https : http).request({
      agent: this.#agent,
      host: this.#target.hostname,
      port: this.#target.port,
      method,
      path: this.#prefix + path,
      headers,
    });
    return request.on("socket", (socket) => socket.off("data", dropIdleSocket));
  }
}

/**
 * Returns the lookup for one name. Lookups wait in libuv's thread pool, which the application may have filled, for
 * example with password hashes. That must not look like an outage. So after waitMs, the last known addresses are used,
 * and the lookup goes on for later connections. dns.resolve needs no thread, but ignores /etc/hosts and search domains.
 */
function boundedLookup(waitMs: number): LookupFunction {
  let known: LookupAddress[] = [];
  let failure: SystemError = Object.assign(new Error("the name is not resolved yet"), { code: LOOKUP_PENDING });
  let running: Promise<void> | undefined;
  return (host, options, callback) => {
    running ??= new Promise<void>((resolve) => {
      dns.lookup(host, { ...options, all: true }, (error, addresses) => {
        if (error) failure = trueCause(error);
        else known = addresses;
        resolve();
      });
    }).finally(() => (running = undefined));
    const answer = () => {
      if (!known[0]) callback(failure as Error, []);
      else if (options.all) callback(null, known);
      else callback(null, known[0].address, known[0].family);
    };
    Promise.race([running, sleep(waitMs, { background: true })]).then(answer, (error) => callback(error, []));
  };
}

/** The agent undoes this when it reuses the socket. Node still waits for a pending lookup or TCP handshake. */
function unrefSocket(socket: Socket): void {
  socket.unref();
  if (socket.connecting) socket.once("connect", () => socket.unref()); // each address of a name gets a new handle
}

/** A stopping node writes a last response to an idle connection. The agent would discard it, and reuse the socket. */
function dropIdleSocket(this: Socket): void {
  this.destroy();
}

function responseTo(request: ClientRequest): Promise<HttpResponse> {
  return new Promise((resolve, reject) => {
    request.on("error", reject);
    request.on("response", (response) => {
      let text = "";
      response.setEncoding("utf8");
      response.on("error", reject);
      response.on("data", (chunk: string) => {
        text += chunk;
        if (text.length > MAX_RESPONSE_SIZE) response.destroy(new Error("the response is too large"));
      });
      response.on("end", () => resolve({ status: response.statusCode ?? 0, headers: response.headers, text }));
    });
  });
}

/** A resolver that cannot open its configuration reports an unknown name. Only opening a file shows the reason. */
function trueCause(error: SystemError): SystemError {
  try {
    if (error.syscall === "getaddrinfo") closeSync(openSync(devNull, "r"));
  } catch (cause) {
    if (lacksDescriptors(cause as SystemError)) return cause as SystemError;
  }
  return error;
}
