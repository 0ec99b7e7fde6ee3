/** Sends HTTP requests with the means of one runtime. */
export interface Network {
  /** Calls may wait for each other. Edge runtimes forbid that: I/O belongs to the request that started it. */
  sharesIO: boolean;
  /** Opens no connection yet. The URL has no trailing slash. */
  endpoint(url: string, timeoutMs: number): Endpoint;
}

/** The connections to one address. */
export interface Endpoint {
  /** Starts a POST, or a GET if there is no body. It follows no redirects. */
  request(path: string, headers: Record<string, string>, body: string | undefined): Exchange;
  closeIdleConnections(): void;
}

/** A request in progress. */
export interface Exchange {
  response: Promise<HttpResponse>;
  /** Whether the node may have received the request. If not, it is safe to send it to another node. */
  maybeSent: boolean;
  /** Rejects the response with the reason, and drops the connection. */
  abort(reason: Error): void;
  /** Closes only the sending direction, if the runtime can. The node stops waiting, and its response still comes. */
  hangUp?(): void;
  /** Lets the process exit before the response, if the runtime can. */
  unref(): void;
}

export interface HttpResponse {
  status: number;
  /** The names are in lower case. */
  headers: Record<string, string | string[] | undefined>;
  text: string;
}

export interface SystemError {
  code?: unknown;
  syscall?: string;
  /** One error for each address of a name. */
  errors?: SystemError[];
}

/** The code of an error that says that the first lookup of a name is still waiting, perhaps for a thread. */
export const LOOKUP_PENDING = "JATAH_LOOKUP_PENDING";

/** The node has neither accepted nor refused the connection in time, as when it is frozen. */
export class ConnectTimeout extends Error {}

/** The codes with which OpenSSL, Node and the HTTP parser reject a certificate or a protocol. */
const MISMATCH =
  /CERT|CRL|^(UNABLE_TO|HPE|ERR_TLS|ERR_SSL)_|^(EPROTO|INVALID_CA|INVALID_PURPOSE|PATH_LENGTH_EXCEEDED)$/;
/** These match too, but only mean that the peer is gone. */
const HANG_UP = /EOF|TIMEOUT/;

/** Reports whether the peer is up, but one side has rejected the other's certificate or protocol. */
export function isMismatch({ code }: SystemError): boolean {
  return MISMATCH.test(String(code)) && !HANG_UP.test(String(code));
}

/** Reports whether the process or the system had no file descriptor left for a connection or a lookup. */
export function lacksDescriptors(error: SystemError): boolean {
  return (error.errors ?? [error]).some(({ code }) => code === "EMFILE" || code === "ENFILE");
}
