// Streams carry batches without HTTP around each; see the reference of the HTTP API. They are only a shortcut. A batch
// that finds none, or that the node hands back with an empty frame, goes by POST, so all errors of connecting, proxies
// and access are those of a POST.
import type { ClientRequest } from "node:http";
import type { Socket } from "node:net";
import { clearTimeout, defer, performance, setTimeout } from "./timers.js";

/** Far more than the response to a full batch. It protects against an address that is not a node. */
export const MAX_RESPONSE_SIZE = 8 << 20;
// The bytes of a frame's length.
const HEAD = 4;
// How long a stream is used, so that balancers can move it. Some of them cut an upgraded connection after 30 s.
const LIFETIME_MS = 20_000;
// To one address in a lifetime, whatever ends the streams.
const MAX_OPENS = 16;
// How long after an answer a stream is taken to be open. A crash during a batch makes its takes uncertain anyway.
const TRUSTED_IDLE_MS = 1;

/** Carries one batch at a time. Its socket never keeps the process alive: the alarm of a call does. */
export class Stream {
  readonly #socket: Socket;
  readonly #ends = performance.now() + LIFETIME_MS;
  #answeredAt = -Infinity;
  #received?: Buffer;
  #aborted?: Error;
  #reader?: { resolve(content: string): void; reject(error: Error): void };
  /** Resolves with the node's first frame. */
  readonly greeting = this.#read();

  constructor(socket: Socket, head: Buffer) {
    this.#socket = socket;
    const hangUp = () => this.close(Object.assign(new Error("the stream was closed"), { code: "ECONNRESET" }));
    socket.unref().setTimeout(0).on("error", (error) => this.close(error)).on("end", hangUp).on("close", hangUp);
    socket.on("data", (chunk: Buffer) => this.#receive(chunk));
    if (head.length > 0) this.#receive(head);
  }

  get usable(): boolean {
    return !this.#socket.destroyed && performance.now() < this.#ends;
  }

  /** Returns the answer, which is empty if the node has not acted on the batch. After a failure, it may have. */
  exchange(batch: string): Promise<string> {
    if (performance.now() - this.#answeredAt < TRUSTED_IDLE_MS) return this.#send(batch);
    // The event loop may have been blocked while the node crashed. One more turn lets it notice the closed socket.
    return new Promise<void>((resolve) => defer(resolve)).then(() => {
      if (this.#aborted) throw this.#aborted;
      return this.usable ? this.#send(batch) : "";
    });
  }

  /** Fails the exchange in progress, even if its batch is not written yet. */
  abort(reason: Error): void {
    this.close((this.#aborted = reason));
  }

  close(reason?: Error): void {
    this.#socket.destroy();
    if (reason) this.#reader?.reject(reason);
  }

  #send(batch: string): Promise<string> {
    const frame = Buffer.from(" ".repeat(HEAD) + batch);
    frame.writeUInt32BE(frame.length - HEAD);
    this.#socket.write(frame);
    return this.#read();
  }

  #read(): Promise<string> {
    return new Promise((resolve, reject) => (this.#reader = { resolve, reject }));
  }

  #receive(chunk: Buffer): void {
    const reader = this.#reader;
    if (!reader) return this.close(); // to an idle stream, the node says only that it ends
    const data = (this.#received = this.#received ? Buffer.concat([this.#received, chunk]) : chunk);
    const end = HEAD + (data.length < HEAD ? 0 : data.readUInt32BE());
    if (end > MAX_RESPONSE_SIZE) return this.close(new Error("the response is too large"));
    if (data.length < end) return;
    this.#reader = this.#received = undefined;
    this.#answeredAt = performance.now();
    if (data.length > end) this.close(); // the empty frame has followed at once
    reader.resolve(data.toString("utf8", HEAD, end));
  }
}

/** The streams to one address. */
export class Streams {
  readonly #timeoutMs: number;
  readonly #idle: Stream[] = [];
  #offeredAt = -Infinity;
  #opening = false;
  #periodAt = -Infinity;
  /** Since periodAt. */
  #opens = 0;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  get(): Stream | undefined {
    for (let stream; (stream = this.#idle.pop()); stream.close()) {
      if (stream.usable) return stream;
    }
    return undefined;
  }

  put(stream: Stream): void {
    this.#idle.push(stream);
  }

  closeIdle(): void {
    for (const stream of this.#idle.splice(0)) stream.close();
  }

  /**
   * Notes that the response to a POST offers a stream, and may open one in the background. The first offer is declined,
   * so that a program that takes once, or rarely, needs no second request.
   */
  offered(requestUpgrade: () => ClientRequest): void {
    const now = performance.now();
    const again = now - this.#offeredAt < LIFETIME_MS / 2;
    this.#offeredAt = now;
    if (now - this.#periodAt >= LIFETIME_MS) [this.#periodAt, this.#opens] = [now, 0];
    if (!again || this.#opening || this.#opens >= MAX_OPENS) return;
    this.#opening = true;
    this.#opens++;
    void upgrade(requestUpgrade, this.#timeoutMs)
      .then((stream) => this.put(stream))
      .catch(() => (this.#opens = MAX_OPENS)) // a proxy that drops the upgrade will do so again
      .finally(() => (this.#opening = false));
  }
}

async function upgrade(requestUpgrade: () => ClientRequest, timeoutMs: number): Promise<Stream> {
  const request = requestUpgrade();
  let stream: Stream | undefined;
  let timer: NodeJS.Timeout | undefined;
  try {
    return await new Promise((resolve, reject) => {
      timer = setTimeout(reject, timeoutMs).unref();
      request.on("error", reject).on("response", reject).on("upgrade", (_, socket, head) => {
        const opened = (stream = new Stream(socket, head));
        opened.greeting.then((content) => (content ? resolve(opened) : reject()), reject);
      });
      request.end();
    });
  } catch (error) {
    request.destroy();
    stream?.close();
    throw error;
  } finally {
    clearTimeout(timer);
  }
}
